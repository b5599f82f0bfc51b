# Scrapes the cluster that `cluster/bootstrap` starts on this machine:
#   prometheus --config.file=cluster/prometheus/prometheus.yaml --storage.tsdb.path=/tmp/prometheus
# For your own cluster, list the HTTP addresses of all nodes. Keep the job name: the alerts and the dashboard use it.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # The manual that the alerts link to. A static copy stays readable while the cluster is down.
  # external_labels: { manual_url: 'https://docs.example.com/quorate' }
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: quorate
    static_configs:
      - targets: ['127.0.0.1:4318', '127.0.0.1:4328', '127.0.0.1:4338']
