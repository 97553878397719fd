// Enforces NetworkPolicies on one sandbox worker using kube-router's policy controller. It accepts
// kube-router's flags, but omits the other controllers because they take minutes to compile.
package main

import (
	"log"
	"sync"

	"github.com/cloudnativelabs/kube-router/v2/pkg/controllers/netpol"
	"github.com/cloudnativelabs/kube-router/v2/pkg/healthcheck"
	"github.com/cloudnativelabs/kube-router/v2/pkg/options"
	"github.com/cloudnativelabs/kube-router/v2/pkg/svcip"
	"github.com/spf13/pflag"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	flags := options.NewKubeRouterConfig()
	flags.AddFlags(pflag.CommandLine)
	pflag.Parse()

	client := must(kubernetes.NewForConfig(must(clientcmd.BuildConfigFromFlags("", flags.Kubeconfig))))
	caches := informers.NewSharedInformerFactory(client, 0)
	pods := caches.Core().V1().Pods().Informer()
	namespaces := caches.Core().V1().Namespaces().Informer()
	policies := caches.Networking().V1().NetworkPolicies().Informer()
	never := make(chan struct{})
	caches.Start(never)
	caches.WaitForCacheSync(never)

	tables, sets, err := netpol.NewIPTablesHandlers(flags)
	check(err)
	ranges := must(svcip.NewValidator(svcip.Config{
		ClusterIPCIDRs: flags.ClusterIPCIDRs,
		EnableIPv4:     flags.EnableIPv4,
		EnableIPv6:     flags.EnableIPv6,
	}))
	controller := must(netpol.NewNetworkPolicyController(
		client, flags, pods, policies, namespaces, &sync.Mutex{}, nil, tables, sets, ranges))
	must(pods.AddEventHandler(controller.PodEventHandler))
	must(namespaces.AddEventHandler(controller.NamespaceEventHandler))
	must(policies.AddEventHandler(controller.NetworkPolicyEventHandler))

	heartbeats := make(chan *healthcheck.ControllerHeartbeat)
	var running sync.WaitGroup
	running.Add(1)
	go controller.Run(heartbeats, never, &running)
	for range heartbeats {
	}
}
