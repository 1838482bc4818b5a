# Scrapes all nodes of a netd cluster; docs/operate/monitoring.md has the steps.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: netd
    authorization: &token {type: Bearer, credentials_file: /etc/prometheus/netd.token}
    # Each manager lists all nodes.
    http_sd_configs:
      - {url: "http://manager1:9323/metrics/targets", authorization: *token}
      - {url: "http://manager2:9323/metrics/targets", authorization: *token}
      - {url: "http://manager3:9323/metrics/targets", authorization: *token}
