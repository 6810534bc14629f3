# Alert rules for Prometheus. docs/cluster/monitoring.md explains each metric.
# Prometheus renames the label job of these metrics to exported_job, unless the scrape has honor_labels. The rules work either way.
# Nodes are recognised by a scrape job with "tidemill" in its name, or by the labels of the Helm chart's pods, which the usual
# job kubernetes-pods copies. alerts_test.yaml tests both.
groups:
  - name: tidemill
    rules:
      - alert: TidemillNoLeader
        # There is one sum per scrape job and Helm release. A cluster without a trainer has none; absent() and the offset detect that.
        expr: >-
          sum by (cluster, namespace, job, app_kubernetes_io_instance) (tidemill_trainer_leads) != 1
          or absent(tidemill_trainer_leads)
          or sum by (cluster, namespace, job, app_kubernetes_io_instance) (tidemill_trainer_leads offset 1h) unless sum by (cluster, namespace, job, app_kubernetes_io_instance) (tidemill_trainer_leads)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Not one trainer leads the jobs{{ with $labels.job }} of {{ . }}{{ end }}: nothing is trained."}
      - alert: TidemillStreamNearlyFull
        expr: tidemill_stream_stored_bytes > 0.85 * tidemill_stream_bound_bytes
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The stream is filling with rows that jobs need or none has read: tidemill doctor says which topic."}
      - alert: TidemillStreamWillFill
        expr: tidemill_stream_full_in_seconds
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "At the present rate, topic {{ $labels.topic }} fills the stream in {{ $value | humanizeDuration }}: tidemill doctor says what to set."}
      - alert: TidemillStreamFull
        expr: tidemill_stream_stored_bytes > 0.97 * tidemill_stream_bound_bytes
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The stream refuses new rows."}
      - alert: TidemillDataLost
        expr: tidemill_lost_rows
        labels: {severity: critical}
        annotations: {summary: "Damage on the stream's disk has destroyed {{ with $labels.topic }}rows of topic {{ . }}{{ else }}records{{ end }}: tidemill doctor says which."}
      - alert: TidemillDiskNearlyFull
        expr: tidemill_disk_free_bytes < 0.05 * tidemill_disk_total_bytes
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Less than a twentieth of a node's disk is free."}
      - alert: TidemillTableGrows
        expr: max by (job, exported_job) (tidemill_trainer_notices{kind="memory"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The tables of job {{ or $labels.exported_job $labels.job }} are large and grow without a limit: set train.max_rows."}
      - alert: TidemillLiveUpdatesStopped
        expr: max by (job, exported_job) (tidemill_trainer_notices{kind="gap"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Live updates of job {{ or $labels.exported_job $labels.job }} do not reach its replicas: tidemill job says why."}
      - alert: TidemillMemoryNearLimit
        # The limit is GOMEMLIMIT; without it this never fires. Not every system has the first metric. The last line selects Tidemill's processes.
        expr: >-
          (tidemill_memory_own_bytes or process_resident_memory_bytes) > 0.9 * go_gc_gomemlimit_bytes
          and on (instance) tidemill_nodes_unreached
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} uses more than nine tenths of GOMEMLIMIT."}
      - alert: TidemillDescriptorsNearLimit
        expr: process_open_fds > 0.8 * process_max_fds and on (instance) tidemill_nodes_unreached
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} has used four fifths of its file descriptors."}
      - alert: TidemillJobBehind
        expr: max by (job, exported_job) (tidemill_trainer_lag_seconds) > 300
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} is more than five minutes behind its stream."}
      - alert: TidemillSnapshotsStopped
        expr: time() - max by (job, exported_job) (tidemill_trainer_snapshot_timestamp_seconds) > 900 and on (job, exported_job) sum by (job, exported_job) (rate(tidemill_worker_rows_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} trains, and has taken no snapshot for a quarter of an hour."}
      - alert: TidemillJobRestarts
        expr: sum by (job, exported_job) (increase(tidemill_trainer_generations_total[15m])) > 5
        labels: {severity: warning}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} goes back to its last snapshot again and again: tidemill events {{ or $labels.exported_job $labels.job }} says why."}
      - alert: TidemillPredictionsFail
        expr: sum by (code) (rate(tidemill_serving_requests_total{code!~"OK|InvalidArgument|NotFound|Canceled"}[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Predictions fail with {{ $labels.code }}."}
      # These three rules cover the list of problems that tidemill job shows, except for the kinds that have a rule of their own.
      - alert: TidemillJobError
        expr: max by (job, exported_job, kind) (tidemill_job_problem{severity="error", kind!~"failed"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} has a problem of the kind {{ $labels.kind }}: tidemill jobs describes it."}
      - alert: TidemillJobWarning
        expr: max by (job, exported_job, kind) (tidemill_job_problem{severity="warning", kind!~"paused|baseline"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} has a problem of the kind {{ $labels.kind }}: tidemill jobs describes it."}
      - alert: TidemillJobNotice
        expr: max by (job, exported_job, kind) (tidemill_job_problem{severity="notice", kind!~"memory|gap|drift|windows|requests"}) > 0
        for: 30m
        labels: {severity: info}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} has a problem of the kind {{ $labels.kind }}: tidemill jobs describes it."}
      - alert: TidemillJobFailed
        expr: max by (job, exported_job) (tidemill_trainer_job_state{state="failed"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} has failed: tidemill job {{ or $labels.exported_job $labels.job }} shows the reason. The alert ends when the job is resumed, submitted again or deleted."}
      - alert: TidemillJobPaused
        expr: max by (job, exported_job) (tidemill_trainer_job_state{state="paused"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Job {{ or $labels.exported_job $labels.job }} is paused, by a person or by bad rows: tidemill job {{ or $labels.exported_job $labels.job }} says which."}
      - alert: TidemillNodeDown
        expr: up{job=~".*tidemill.*"} == 0 or up{app_kubernetes_io_name="tidemill"} == 0 or up{helm_sh_chart=~"tidemill-.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} does not answer."}
      - alert: TidemillConstantServes
        expr: min by (model) (tidemill_serving_version{role="champion"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Model {{ $labels.model }} answers with a constant: tidemill versions {{ $labels.model }} shows why its version was withdrawn."}
      - alert: TidemillOldVersionServes
        # The last line leaves out models that get no new versions.
        expr: >-
          time() - min by (model) (tidemill_serving_version_created_timestamp_seconds) > 3600
          and on (model) sum by (model) (increase(tidemill_trainer_decisions_total[15m])) > 1
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Model {{ $labels.model }} serves a version that is over an hour old, although newer ones are made: tidemill versions {{ $labels.model }} shows why."}
      - alert: TidemillGateSwitchesOften
        expr: sum by (model) (increase(tidemill_judge_switches_total[1h])) > 10
        labels: {severity: warning}
        annotations: {summary: "The gate of model {{ $labels.model }} has switched more than ten times in an hour: the stream changes faster than the job follows it."}
      - alert: TidemillDrift
        expr: max by (model, column) (tidemill_judge_drift) == 1
        labels: {severity: warning}
        annotations: {summary: "{{ if $labels.column }}Column {{ $labels.column }} of model {{ $labels.model }} is unlike before{{ else }}Model {{ $labels.model }} predicts worse than before{{ end }}: tidemill job says what has changed."}
      - alert: TidemillWindowsDiffer
        expr: max by (model, column) (tidemill_windows_differing_ratio) >= 0.05
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Requests to model {{ $labels.model }} get another value of column {{ $labels.column }} than training, for {{ $value | humanizePercentage }} of the rows: tidemill job says which topic replicas read."}
      - alert: TidemillRequestsLackColumn
        expr: max by (model, column) (tidemill_requests_lacking_ratio) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Column {{ $labels.column }} is missing in {{ $value | humanizePercentage }} of the requests to model {{ $labels.model }}, far more often than in its topic."}
      - alert: TidemillMembersLost
        # This also finds a node that service discovery has dropped. Autoscalers remove workers and serving replicas, so fewer
        # of those count only if none is left, or if a node of the cluster was down.
        expr: >-
          max by (cluster, namespace, app_kubernetes_io_instance, role) (tidemill_cluster_members)
          < max by (cluster, namespace, app_kubernetes_io_instance, role) (max_over_time(tidemill_cluster_members[30m]))
          unless (
            max by (cluster, namespace, app_kubernetes_io_instance, role) (tidemill_cluster_members{role=~"worker|serving"}) > 0
            unless on (cluster, namespace, app_kubernetes_io_instance) max_over_time(ALERTS{alertname="TidemillNodeDown", alertstate="firing"}[30m])
          )
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Fewer nodes with role {{ $labels.role }} than half an hour ago: tidemill nodes lists those that are there."}
      - alert: TidemillNodesApart
        expr: tidemill_nodes_unreached > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Node {{ $labels.instance }} cannot connect to nodes that it works with: tidemill doctor names them, and the port to open."}
      - alert: TidemillCertificateExpires
        expr: tidemill_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The certificate of node {{ $labels.instance }} expires within two weeks: renew it with tidemill certs --renew and copy the files, running nodes take the new ones."}
