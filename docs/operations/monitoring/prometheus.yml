# A configuration of Prometheus for one cluster: see README.md. Replace 10.0.0.1:5050 with the address of a master.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

alerting:
  alertmanagers:
    - static_configs: [{ targets: ["localhost:9093"] }]

scrape_configs:
  - job_name: meseta
    scheme: https
    tls_config: &tls { ca_file: authority.crt }
    authorization: &login { type: Bearer, credentials_file: meseta.token }
    http_sd_configs:
      - { url: "https://10.0.0.1:5050/meseta/v1/targets/masters", refresh_interval: 15s, tls_config: *tls, authorization: *login }
      - { url: "https://10.0.0.1:5050/meseta/v1/targets/agents", refresh_interval: 15s, tls_config: *tls, authorization: *login }

  # The services belong to users, so they must never get the token, and must not report metrics in the cluster's name.
  - job_name: meseta-services
    follow_redirects: false
    sample_limit: 10000
    body_size_limit: 5MB
    label_limit: 40
    label_name_length_limit: 200
    label_value_length_limit: 1000
    http_sd_configs:
      - { url: "https://10.0.0.1:5050/meseta/v1/targets/services", refresh_interval: 15s, tls_config: *tls, authorization: *login }
    metric_relabel_configs:
      - { source_labels: [__name__], regex: "(meseta|masters?|slave|registrar|backup|keys|labeled_metrics)_.*", action: drop }
