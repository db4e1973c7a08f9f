# Configure one job per pool. Its name must begin with gofs, and it must list all servers.
# Their daemons need --metrics-allow with the address of Prometheus.
rule_files:
  - alerts.yml

scrape_configs:
  - job_name: gofs
    scrape_interval: 30s
    static_configs:
      - targets: ["s1:24009", "s2:24009", "s3:24009"]
