//! Tests that a planned failover can keep the new primary's writes from the former one.

use super::*;
use crate::valkey::Reply;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn detached_primary_only_redirects_on_real_servers() {
    for program in server_binaries() {
        let (env, _) = TestCluster::formed(&program, &[]).await;
        env.write(0, 10).await;
        env.wait_until("the replica catches up", |n| n[2].keys == 10).await;
        let (on, from) = (env.target(2), env.target(0));
        env.run_ok(NodeStep::HandOver { on, from: from.clone(), detach: vec![from] }).await;

        let access = ConnectOptions::default();
        let connect = async |i: usize| FredConnector.connect(env.servers[i].addr(), &access).await.unwrap();
        let (former, successor) = (connect(0).await, connect(2).await);
        successor.call(&["SET", "{b}new", "x"]).await.unwrap();
        // A replica reconnects once a second.
        for _ in 0..4 {
            assert_eq!(successor.call(&["WAIT", "1", "500"]).await.unwrap(), Reply::Int(0));
        }
        let nodes = env.wait_until("all nodes respond", |_| true).await;
        assert_eq!((nodes[0].keys, nodes[2].keys, nodes[0].is_retiring()), (10, 11, true));
        let redirect = former.call(&["SET", "{b}new", "y"]).await.unwrap_err().to_string();
        assert!(redirect.contains(&env.servers[2].ip.to_string()), "{redirect}");
    }
}
