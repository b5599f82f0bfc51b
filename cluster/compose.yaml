# Three nodes and Prometheus on one machine: docs/deploy.md. The ports are those of `cluster/bootstrap`.
x-node: &node
  image: ${QUORATE_IMAGE:-quorate}
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  # Sized for a node with a billion spans and an archive. See docs/sizing.md.
  mem_limit: 2g
  restart: unless-stopped
  # Allows time to transfer leadership, and to finish requests in progress.
  stop_grace_period: 20s

# Settings for all nodes, for example QUORATE_RETENTION: 7d. docs/configuration.md lists them.
x-settings: &settings
  QUORATE_CLUSTER: n1=n1:4319,n2=n2:4319,n3=n3:4319
  # The peer port is not published, so only the containers on this network and their host can reach it.
  QUORATE_ALLOW_INSECURE_PEERS: 'true'

services:
  n1:
    <<: *node
    environment: { <<: *settings, QUORATE_ID: n1 }
    volumes: ['n1:/data']
    # Anyone who can reach these ports can read and write all spans: docs/security.md.
    ports: ['127.0.0.1:4317:4317', '127.0.0.1:4318:4318']
  n2:
    <<: *node
    environment: { <<: *settings, QUORATE_ID: n2 }
    volumes: ['n2:/data']
    ports: ['127.0.0.1:4327:4317', '127.0.0.1:4328:4318']
  n3:
    <<: *node
    environment: { <<: *settings, QUORATE_ID: n3 }
    volumes: ['n3:/data']
    ports: ['127.0.0.1:4337:4317', '127.0.0.1:4338:4318']

  # One address for all nodes: docs/gateway.md.
  gateway:
    <<: *node
    command: [gateway]
    # A gateway is stateless. Without this, each new container would leave an empty volume behind.
    tmpfs: [/data]
    environment: { QUORATE_MEMBERS: 'http://n1:4318,http://n2:4318,http://n3:4318' }
    ports: ['127.0.0.1:4347:4317', '127.0.0.1:4348:4318']

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.13.2}
    # Lets Prometheus reach the nodes at the addresses in prometheus/prometheus.yaml.
    network_mode: host
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --storage.tsdb.path=/prometheus
      - --web.listen-address=127.0.0.1:9090
    volumes: ['./prometheus:/etc/prometheus:ro', 'prometheus:/prometheus']
    restart: unless-stopped

volumes:
  n1:
  n2:
  n3:
  prometheus:
