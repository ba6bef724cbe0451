# Tests of tepui.rules.yml: promtool test rules tepui.test.yml
rule_files: [tepui.rules.yml]
evaluation_interval: 1m
tests:
  - name: a leader dies, and another leads after two minutes
    interval: 1m
    input_series:
      - series: tepui_master_elected{instance="a"}
        values: "1 1 1 stale"
      - series: tepui_master_elected{instance="b"}
        values: "0 0 0 0 0 1x20"
    alert_rule_test:
      - eval_time: 2m
        alertname: TepuiNoLeader
      - eval_time: 4m
        alertname: TepuiNoLeader
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: The cluster has no leader
              description: >-
                Tasks keep running, but no new ones can start. 'tepui masters' shows which masters
                are reachable.
      - eval_time: 5m
        alertname: TepuiNoLeader

  - name: agents go away
    interval: 1m
    input_series:
      - series: tepui_faults{instance="a",condition="agents_away",severity="critical"}
        values: "0 0 3 3 3 0"
      - series: tepui_faults{instance="a",condition="disk",severity="warning"}
        values: "0 1 1 0 0 0"
    alert_rule_test:
      - eval_time: 1m
        alertname: TepuiFault
      - eval_time: 3m
        alertname: TepuiFault
        exp_alerts:
          - exp_labels:
              instance: a
              condition: agents_away
              severity: critical
            exp_annotations:
              summary: "agents_away: 3 affected"
              description: "For details, run 'tepui status' or open the web UI on any master."
      - eval_time: 5m
        alertname: TepuiFault
      - eval_time: 2m
        alertname: TepuiWarning

  - name: a slow disk delays every change
    interval: 1m
    input_series:
      - series: tepui_journal_sync_seconds_bucket{instance="a",le="0.1"}
        values: "0+60x30"
      - series: tepui_journal_sync_seconds_bucket{instance="a",le="0.25"}
        values: "0+120x30"
      - series: tepui_journal_sync_seconds_bucket{instance="a",le="+Inf"}
        values: "0+120x30"
      - series: tepui_journal_sync_seconds_bucket{instance="b",le="0.1"}
        values: "0+120x30"
      - series: tepui_journal_sync_seconds_bucket{instance="b",le="+Inf"}
        values: "0+120x30"
    alert_rule_test:
      - eval_time: 20m
        alertname: TepuiJournalSlow
        exp_alerts:
          - exp_labels:
              instance: a
              severity: warning
            exp_annotations:
              summary: "The disk of a takes 247ms per sync"
              description: >-
                Every change to the cluster waits for the masters' disks. Move the work directory to
                a dedicated disk.

  - name: a common shape fits nowhere
    interval: 1m
    input_series:
      - series: tepui_allocator_headroom_shapes_full
        values: "0 0 2x20"
      - series: tepui_allocator_headroom_least_fits
        values: "30x30"
      - series: tepui_allocator_headroom_shapes
        values: "4x30"
    alert_rule_test:
      - eval_time: 5m
        alertname: TepuiShapeFitsNowhere
      - eval_time: 15m
        alertname: TepuiShapeFitsNowhere
        exp_alerts:
          - exp_labels:
              severity: warning
            exp_annotations:
              summary: "2 of the most common task shapes no longer fit on any agent"
              description: >-
                tepui_allocator_headroom_fits shows the shapes.
                'tepui plan fit --from MASTER --shape ...' shows which resource runs out, and on how many agents.
      - eval_time: 31m
        alertname: TepuiHeadroomLow

  - name: two hosts must not fail
    interval: 1m
    input_series:
      - series: tepui_reserve{check="host"}
        values: "0 2x40"
      - series: tepui_reserve{check="unchecked"}
        values: "7x40"
    alert_rule_test:
      - eval_time: 20m
        alertname: TepuiReserveShort
      - eval_time: 35m
        alertname: TepuiReserveShort
        exp_alerts:
          - exp_labels:
              check: host
              severity: info
            exp_annotations:
              summary: Not enough spare capacity for 2 of the hosts
              description: "'tepui status' shows the worst case, and the command that simulates it."

  - name: a renewal fails until the certificate has less than a day left
    interval: 1m
    input_series:
      - series: marathon_alerts_certificate_gauge{instance="m1"}
        values: "1x90"
      - series: marathon_certificates_earliest_expiry_gauge_seconds{instance="m1"}
        values: "90000x90"
    alert_rule_test:
      - eval_time: 30m
        alertname: TepuiCertificateProblem
        exp_alerts:
          - exp_labels:
              severity: warning
            exp_annotations:
              summary: A certificate cannot be ordered, or expires soon
              description: "'tepui domains' shows the cause."
      - eval_time: 30m
        alertname: TepuiCertificateExpires
      - eval_time: 80m
        alertname: TepuiCertificateExpires
        exp_alerts:
          - exp_labels:
              severity: critical
            exp_annotations:
              summary: A certificate expires within a day, or has expired
              description: "'tepui domains' shows which one."

  - name: one app leaks memory and then keeps crashing, and another crashes once
    interval: 1m
    input_series:
      - series: tepui_task_memory_rss_bytes{app="/web",task="web.1"}
        values: "50 95x9 stale"
      - series: tepui_task_memory_limit_bytes{app="/web",task="web.1"}
        values: "100x10 stale"
      - series: tepui_app_restarts_total{instance="m1",app="/web"}
        values: "0x10 1+1x20"
      - series: tepui_app_restarts_total{instance="m1",app="/db"}
        values: "0x10 1x20"
      - series: tepui_app_instances_wanted{instance="m1",app="/web"}
        values: "2x31"
      - series: tepui_app_instances_ready{instance="m1",app="/web"}
        values: "2x10 1x20"
    alert_rule_test:
      - eval_time: 8m
        alertname: TepuiAppMemoryNearLimit
        exp_alerts:
          - exp_labels:
              app: /web
              severity: warning
            exp_annotations:
              summary: A task of /web uses 95% of its memory limit
              description: A task that exceeds the limit is killed. Look for a leak, or raise mem.
      - eval_time: 20m
        alertname: TepuiAppRestarting
        exp_alerts:
          - exp_labels:
              app: /web
              severity: warning
            exp_annotations:
              summary: The tasks of /web keep stopping
              description: "'tepui why /web' shows the last failure."
      - eval_time: 20m
        alertname: TepuiAppNotReady
      - eval_time: 30m
        alertname: TepuiAppNotReady
        exp_alerts:
          - exp_labels:
              app: /web
              severity: warning
            exp_annotations:
              summary: /web lacks 1 of its instances
              description: "'tepui why /web' shows the cause."

  - name: a named volume grows, and so does one without a size
    interval: 1m
    input_series:
      - series: tepui_volume_used_bytes{name="/shop/data"}
        values: "500+1x120"
      - series: tepui_volume_used_bytes{name="/shop/uploads"}
        values: "500+1x120"
      - series: tepui_volume_size_bytes{name="/shop/data"}
        values: "1000x120"
    alert_rule_test:
      - eval_time: 100m
        alertname: TepuiNamedVolumeFillsUp
        exp_alerts:
          - exp_labels:
              name: /shop/data
              severity: warning
            exp_annotations:
              summary: Volume /shop/data will be full within a day
              description: Its writers may be killed if it exceeds its size. Raise the size, or delete files.

  - name: one volume grows, and another is fuller but does not
    interval: 1m
    input_series:
      - series: tepui_app_volume_used_bytes{app="/db",path="data"}
        values: "500+1x120"
      - series: tepui_app_volume_used_bytes{app="/db",path="old"}
        values: "800x120"
      - series: tepui_app_volume_size_bytes{app="/db",path="data"}
        values: "1000x120"
      - series: tepui_app_volume_size_bytes{app="/db",path="old"}
        values: "1000x120"
    alert_rule_test:
      - eval_time: 100m
        alertname: TepuiAppVolumeFillsUp
        exp_alerts:
          - exp_labels:
              app: /db
              path: data
              severity: warning
            exp_annotations:
              summary: Volume data of /db will be full within a day
              description: A task that exceeds the size may be killed. Raise the size, or delete files.
