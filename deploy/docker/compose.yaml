# Three masters and three workers with TLS and users on one machine, to try a cluster. The first
# start needs the password of the user admin:
#   export COMPOSE_FILE=deploy/docker/compose.yaml
#   read -rs PSDB_PASSWORD; export PSDB_PASSWORD
#   docker compose up --detach
#   docker compose exec worker-1 psdb --masters worker-1:50050 --ca /etc/psdb/client/ca.pem --user admin status
# gRPC and HTTP clients on this machine use 127.0.0.1:50050, and trust this file:
#   docker compose cp worker-1:/etc/psdb/client/ca.pem .
# The shell and Rust clients connect to every node by its name, so they run inside of the network.
x-node: &node
  image: psdb
  # Only init builds the image: several builds of one name would conflict.
  pull_policy: never
  depends_on: { init: { condition: service_completed_successfully } }
  restart: on-failure
  stop_grace_period: 10s
  ulimits: { nofile: 65536 }
  environment:
    PSDB_LISTEN: 0.0.0.0:50050
    PSDB_PEER_LISTEN: 0.0.0.0:50060
    PSDB_METRICS_LISTEN: 0.0.0.0:9100

services:
  # Makes the certificates and the first user, and renews the certificates at each later start. No
  # node has the key of the CA.
  init:
    image: psdb
    pull_policy: never
    build: { context: ../.., dockerfile: deploy/docker/Dockerfile }
    user: root
    environment: [PSDB_PASSWORD]
    entrypoint: [sh, -ec]
    command:
      - |
        cd /authority
        if [ -e cluster ]; then
          psdb-server renew cluster
        else
          psdb-server init cluster --ports 50050,50060 \
            --masters m1=master-1,m2=master-2,m3=master-3 \
            --workers w1=worker-1,w2=worker-2,w3=worker-3
        fi
        cp -R cluster/[mw][123] cluster/client /etc/psdb
        chown -R psdb:psdb /etc/psdb
    volumes: ["authority:/authority", "settings:/etc/psdb"]
  master-1:
    <<: *node
    command: [master, --config, /etc/psdb/m1/psdb.toml]
    volumes: ["master-1:/var/lib/psdb", "settings:/etc/psdb:ro"]
  master-2:
    <<: *node
    command: [master, --config, /etc/psdb/m2/psdb.toml]
    volumes: ["master-2:/var/lib/psdb", "settings:/etc/psdb:ro"]
  master-3:
    <<: *node
    command: [master, --config, /etc/psdb/m3/psdb.toml]
    volumes: ["master-3:/var/lib/psdb", "settings:/etc/psdb:ro"]
  worker-1:
    <<: *node
    command: [worker, --config, /etc/psdb/w1/psdb.toml]
    ports: ["127.0.0.1:50050:50050"]
    volumes: ["worker-1:/var/lib/psdb", "settings:/etc/psdb:ro"]
  worker-2:
    <<: *node
    command: [worker, --config, /etc/psdb/w2/psdb.toml]
    volumes: ["worker-2:/var/lib/psdb", "settings:/etc/psdb:ro"]
  worker-3:
    <<: *node
    command: [worker, --config, /etc/psdb/w3/psdb.toml]
    volumes: ["worker-3:/var/lib/psdb", "settings:/etc/psdb:ro"]

volumes:
  { authority: , settings: , master-1: , master-2: , master-3: , worker-1: , worker-2: , worker-3: }
