//! The client libraries that are tested with their default settings. Their programs are in
//! `e2e/clients/defaults/`.

use super::changes::Change;
use crate::harness::load::client_library::{
    GO, GO_BUILD, JAVA, Library, NODE, NPM_INSTALL, PIP_INSTALL, PYTHON, files, java, maven,
};

/// The libraries, each with the changes that it cannot survive on default settings, whatever the server
/// does. For those changes, its program uses the settings that the manual recommends. CI runs the first two
/// libraries.
pub(crate) const LIBRARIES: [(&Library, &[Change]); 9] = [
    (&SPRING_BOOT_3, &[Change::LostWorker, Change::ScaleOut]),
    (&REDIS_PY, &[]),
    (&SPRING_BOOT_4, &[Change::LostWorker]),
    (&JEDIS, &[Change::LostWorker]),
    (&REDISSON, &[Change::ScaleOut]),
    (&GO_REDIS, &[Change::LostWorker]),
    (&IOREDIS, &[Change::LostWorker]),
    (&NODE_REDIS, &[Change::LostWorker]),
    (&GLIDE, &[Change::LostWorker]),
];

const NODE_FILES: &[(&str, &str)] = files!("defaults/node": "main.mjs" "package.json" "package-lock.json");

const SPRING_BOOT_3: Library = Library {
    name: "spring-boot-3",
    language: JAVA,
    build: maven!("spring-boot-3"),
    run: java!("SpringBootClient"),
    files: files!("defaults/java": "pom.xml" "Driver.java" "SpringBootClient.java" "application.properties" "application-tuned.properties" "standalone.properties"),
};
const SPRING_BOOT_4: Library = Library {
    name: "spring-boot-4",
    language: JAVA,
    // A package was renamed in Spring Boot 4.
    build: concat!(
        "sed -i s/autoconfigure.data.redis/data.redis.autoconfigure/ *.java && ",
        maven!("spring-boot-4")
    ),
    run: java!("SpringBootClient"),
    files: files!("defaults/java": "pom.xml" "Driver.java" "SpringBootClient.java" "application.properties" "application-tuned.properties" "standalone.properties"),
};
const JEDIS: Library = Library {
    name: "jedis",
    language: JAVA,
    build: maven!("jedis"),
    run: java!("JedisClient"),
    files: files!("defaults/java": "pom.xml" "Driver.java" "JedisClient.java"),
};
const REDISSON: Library = Library {
    name: "redisson",
    language: JAVA,
    build: maven!("redisson"),
    run: java!("RedissonClient"),
    files: files!("defaults/java": "pom.xml" "Driver.java" "RedissonClient.java"),
};
const IOREDIS: Library = Library {
    name: "ioredis",
    language: NODE,
    build: NPM_INSTALL,
    run: "exec node main.mjs ioredis",
    files: NODE_FILES,
};
const NODE_REDIS: Library = Library {
    name: "node-redis",
    language: NODE,
    build: NPM_INSTALL,
    run: "exec node main.mjs node-redis",
    files: NODE_FILES,
};
const GLIDE: Library = Library {
    name: "glide",
    language: NODE,
    build: NPM_INSTALL,
    run: "exec node main.mjs glide",
    files: NODE_FILES,
};
const GO_REDIS: Library = Library {
    name: "go-redis",
    language: GO,
    build: GO_BUILD,
    run: "exec ./load",
    files: files!("defaults/go": "main.go" "go.mod" "go.sum"),
};
const REDIS_PY: Library = Library {
    name: "redis-py",
    language: PYTHON,
    build: PIP_INSTALL,
    run: "exec python3 main.py",
    files: files!("defaults/python": "main.py" "requirements.txt"),
};
