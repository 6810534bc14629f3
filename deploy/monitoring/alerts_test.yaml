# promtool test rules alerts_test.yaml
# The job kubernetes-pods scrapes the chart's pods by their annotations, and copies their labels.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a node that does not answer is found under any scrape job, and other programs are ignored
    interval: 1m
    input_series:
      - {series: 'up{job="tidemill", instance="static"}', values: 1 0x10}
      - {series: 'up{job="kubernetes-pods", instance="pod", app_kubernetes_io_name="tidemill"}', values: 1 0x10}
      - {series: 'up{job="kubernetes-pods", instance="renamed", app_kubernetes_io_name="ml", helm_sh_chart="tidemill-0.2.0"}', values: 1 0x10}
      - {series: 'up{job="kubernetes-pods", instance="healthy", app_kubernetes_io_name="tidemill"}', values: 1x11}
      - {series: 'up{job="kubernetes-pods", instance="other", app_kubernetes_io_name="shop"}', values: 1 0x10}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="TidemillNodeDown", alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{instance="static"}', value: 1}
          - {labels: '{instance="pod"}', value: 1}
          - {labels: '{instance="renamed"}', value: 1}

  - name: no alert fires when autoscalers scale down, although the last scrape of a pod fails
    interval: 1m
    input_series:
      - {series: 'tidemill_trainer_leads{job="kubernetes-pods", namespace="ml", app_kubernetes_io_instance="a"}', values: 1x60}
      - {series: 'tidemill_cluster_members{job="kubernetes-pods", namespace="ml", app_kubernetes_io_instance="a", role="serving"}', values: 6x10 5 4 3 2x45}
      - {series: 'tidemill_cluster_members{job="kubernetes-pods", namespace="ml", app_kubernetes_io_instance="a", role="worker"}', values: 3x10 2 1x45}
      - {series: 'up{job="kubernetes-pods", namespace="ml", app_kubernetes_io_instance="a", app_kubernetes_io_name="tidemill"}', values: 1x10 0 stale}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 50m, exp_samples: []}

  - name: lost members are found for each release
    interval: 1m
    input_series:
      # Release a loses a parameter server, and its last worker.
      - {series: 'tidemill_cluster_members{app_kubernetes_io_instance="a", role="ps"}', values: 2x10 1x20}
      - {series: 'tidemill_cluster_members{app_kubernetes_io_instance="a", role="worker"}', values: 1x10 0x20}
      - {series: 'tidemill_cluster_members{app_kubernetes_io_instance="a", role="serving"}', values: 3x10 2x20}
      # A serving replica of release b stops answering, and is then no longer discovered.
      - {series: 'tidemill_cluster_members{app_kubernetes_io_instance="b", role="ps"}', values: 4x30}
      - {series: 'tidemill_cluster_members{app_kubernetes_io_instance="b", role="serving"}', values: 3x10 2x20}
      - {series: 'up{app_kubernetes_io_instance="b", app_kubernetes_io_name="tidemill"}', values: 1x10 0x4 stale}
    promql_expr_test:
      - expr: count by (app_kubernetes_io_instance, role) (ALERTS{alertname="TidemillMembersLost", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{app_kubernetes_io_instance="a", role="ps"}', value: 1}
          - {labels: '{app_kubernetes_io_instance="a", role="worker"}', value: 1}
          - {labels: '{app_kubernetes_io_instance="b", role="serving"}', value: 1}

  - name: each release in a namespace has its own leader
    interval: 1m
    input_series:
      - {series: 'tidemill_trainer_leads{job="kubernetes-pods", namespace="ml", app_kubernetes_io_instance="a"}', values: 1x10}
      - {series: 'tidemill_trainer_leads{job="kubernetes-pods", namespace="ml", app_kubernetes_io_instance="b"}', values: 1x10}
      - {series: 'tidemill_trainer_leads{job="kubernetes-pods", namespace="ml", app_kubernetes_io_instance="c"}', values: 1 0x9}
    promql_expr_test:
      - expr: count by (app_kubernetes_io_instance) (ALERTS{alertname="TidemillNoLeader", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{app_kubernetes_io_instance="c"}', value: 1}]

  - name: alerts name Tidemill's job with and without honor_labels
    interval: 1m
    input_series:
      - {series: 'tidemill_trainer_job_state{job="kubernetes-pods", exported_job="clicks", state="failed"}', values: 1x10}
      - {series: 'tidemill_trainer_job_state{job="fraud", state="failed"}', values: 1x10}
    alert_rule_test:
      - alertname: TidemillJobFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: kubernetes-pods, exported_job: clicks}
            exp_annotations: {summary: "Job clicks has failed: tidemill job clicks shows the reason. The alert ends when the job is resumed, submitted again or deleted."}
          - exp_labels: {severity: critical, job: fraud}
            exp_annotations: {summary: "Job fraud has failed: tidemill job fraud shows the reason. The alert ends when the job is resumed, submitted again or deleted."}

  - name: alerts on inputs name the column and the share, and ignore a few differences
    interval: 1m
    input_series:
      - {series: 'tidemill_windows_differing_ratio{model="fraud", column="n"}', values: 0.4x10}
      - {series: 'tidemill_windows_differing_ratio{model="clicks", column="n"}', values: 0.01x10}
      - {series: 'tidemill_requests_lacking_ratio{model="fraud", column="shop"}', values: 1x10}
      - {series: 'tidemill_requests_lacking_ratio', values: 0x10}
    alert_rule_test:
      - alertname: TidemillWindowsDiffer
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, model: fraud, column: "n"}
            exp_annotations: {summary: "Requests to model fraud get another value of column n than training, for 40% of the rows: tidemill job says which topic replicas read."}
      - alertname: TidemillRequestsLackColumn
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, model: fraud, column: shop}
            exp_annotations: {summary: "Column shop is missing in 100% of the requests to model fraud, far more often than in its topic."}

  - name: each lasting problem of a job raises one alert
    interval: 1m
    input_series:
      - {series: 'tidemill_job_problem{job="tidemill"}', values: 0x40}
      - {series: 'tidemill_job_problem{job="tidemill", exported_job="m", kind="waits", severity="error"}', values: 1x40}
      - {series: 'tidemill_job_problem{job="tidemill", exported_job="m", kind="stuck", severity="warning"}', values: 1x40}
      - {series: 'tidemill_job_problem{job="tidemill", exported_job="m", kind="pinned", severity="notice"}', values: 1x40}
      - {series: 'tidemill_job_problem{job="tidemill", exported_job="n", kind="paused", severity="warning"}', values: 1x40}
      - {series: 'tidemill_trainer_job_state{job="tidemill", exported_job="n", state="paused"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, exported_job) (ALERTS{exported_job!="", alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="TidemillJobError", exported_job="m"}', value: 1}
          - {labels: '{alertname="TidemillJobWarning", exported_job="m"}', value: 1}
          - {labels: '{alertname="TidemillJobNotice", exported_job="m"}', value: 1}
          - {labels: '{alertname="TidemillJobPaused", exported_job="n"}', value: 1}
