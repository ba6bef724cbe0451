# Alerting rules for Prometheus. They require one job that scrapes /metrics on all masters and
# agents. The groups tepui-apps and tepui-traffic also require /metrics/prometheus of the app
# schedulers. The thresholds are starting points: adjust them for your cluster.
groups:
  - name: tepui
    rules:
      - alert: TepuiNoLeader
        expr: absent(tepui_master_elected == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The cluster has no leader
          description: >-
            Tasks keep running, but no new ones can start. 'tepui masters' shows which masters
            are reachable.
      # These two rules cover every other condition of 'tepui check'.
      - alert: TepuiFault
        expr: tepui_faults{severity="critical", condition!="no_leader"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.condition }}: {{ $value }} affected"
          description: "For details, run 'tepui status' or open the web UI on any master."
      - alert: TepuiWarning
        expr: tepui_faults{severity="warning"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.condition }}: {{ $value }} affected"
          description: "For details, run 'tepui status' or open the web UI on any master."
      - alert: TepuiUnchecked
        expr: tepui_unchecked > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader cannot check the {{ $labels.scheduler }}"
          description: "Their problems raise no alert meanwhile. 'tepui status' shows the cause."
      - alert: TepuiJournalSlow
        expr: >-
          histogram_quantile(0.99,
          sum by (instance, le) (rate(tepui_journal_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} per sync"
          description: >-
            Every change to the cluster waits for the masters' disks. Move the work directory to a
            dedicated disk.
      - alert: TepuiMasterBusy
        expr: >-
          histogram_quantile(0.99,
          sum by (instance, le) (rate(tepui_input_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} per message (p99)"
      - alert: TepuiLaunchesSlow
        expr: >-
          histogram_quantile(0.9, sum by (le) (rate(tepui_task_launch_seconds_bucket[15m]))) > 60
        for: 15m
        labels:
          severity: info
        annotations:
          summary: "10% of tasks take over {{ $value | humanizeDuration }} to start"
          description: Large images are the usual cause. Agents can pull them in advance.

  - name: tepui-apps
    rules:
      - alert: TepuiAppRestarting
        expr: sum by (app) (increase(tepui_app_restarts_total[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: "The tasks of {{ $labels.app }} keep stopping"
          description: "'tepui why {{ $labels.app }}' shows the last failure."
      - alert: TepuiAppNotReady
        expr: max by (app) (tepui_app_instances_wanted - tepui_app_instances_ready) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.app }} lacks {{ $value }} of its instances"
          description: "'tepui why {{ $labels.app }}' shows the cause."
      - alert: TepuiAppMemoryNearLimit
        expr: >-
          max by (app) (tepui_task_memory_rss_bytes{app!=""} / tepui_task_memory_limit_bytes) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A task of {{ $labels.app }} uses {{ $value | humanizePercentage }} of its memory limit"
          description: A task that exceeds the limit is killed. Look for a leak, or raise mem.
      - alert: TepuiAppVolumeFillsUp
        expr: >-
          predict_linear(tepui_app_volume_used_bytes[6h], 86400) > tepui_app_volume_size_bytes
          and tepui_app_volume_used_bytes / tepui_app_volume_size_bytes > 0.5
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Volume {{ $labels.path }} of {{ $labels.app }} will be full within a day"
          description: A task that exceeds the size may be killed. Raise the size, or delete files.
      - alert: TepuiNamedVolumeFillsUp
        expr: >-
          predict_linear(tepui_volume_used_bytes[6h], 86400) > tepui_volume_size_bytes
          and tepui_volume_used_bytes / tepui_volume_size_bytes > 0.5
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Volume {{ $labels.name }} will be full within a day"
          description: Its writers may be killed if it exceeds its size. Raise the size, or delete files.

  - name: tepui-traffic
    rules:
      - alert: TepuiNetworkProblem
        expr: max(marathon_alerts_network_gauge) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Hosts cannot use the cluster network
          description: "'tepui network' shows the cause."
      - alert: TepuiRouteNotServed
        expr: max(marathon_alerts_route_gauge) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A load balancer does not run, or leaves out a route
          description: "'tepui balancer' shows the cause."
      - alert: TepuiCertificateProblem
        expr: max(marathon_alerts_certificate_gauge) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A certificate cannot be ordered, or expires soon
          description: "'tepui domains' shows the cause."
      - alert: TepuiCertificateExpires
        expr: min(marathon_certificates_earliest_expiry_gauge_seconds) - time() < 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A certificate expires within a day, or has expired
          description: "'tepui domains' shows which one."

  # Warn when tasks are about to stop fitting, even though the cluster's totals show free capacity.
  - name: tepui-placement
    rules:
      - alert: TepuiShapeFitsNowhere
        expr: tepui_allocator_headroom_shapes_full > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} of the most common task shapes no longer fit on any agent"
          description: >-
            tepui_allocator_headroom_fits shows the shapes. 'tepui plan fit --from MASTER --shape ...'
            shows which resource runs out, and on how many agents.
      - alert: TepuiReserveShort
        expr: tepui_reserve{check!="unchecked"} > 0
        for: 30m
        labels:
          severity: info
        annotations:
          summary: "Not enough spare capacity for {{ $value }} of the {{ $labels.check }}s"
          description: "'tepui status' shows the worst case, and the command that simulates it."
      - alert: TepuiHeadroomLow
        expr: tepui_allocator_headroom_least_fits < 10 and tepui_allocator_headroom_shapes > 0
        for: 30m
        labels:
          severity: info
        annotations:
          summary: "Only {{ $value }} more tasks of a common shape fit"
      - alert: TepuiGpusFragmented
        expr: >-
          tepui_allocator_fragmentation_gpu_ratio > 0.5
          and tepui_allocator_fragmentation_gpu_milli > 8000
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the idle GPUs are unusable by typical tasks"
          description: >-
            Offer agents in the order of a placement policy (--agent_order=bestfit), and see
            'tepui plan compact' for the moves that would free the most.
      - alert: TepuiCpusStranded
        expr: tepui_allocator_stranded_cpus_ratio > 0.3 and tepui_allocator_stranded_cpus > 16
        for: 30m
        labels:
          severity: info
        annotations:
          summary: "{{ $value | humanizePercentage }} of the idle CPUs are on agents where no common task fits"
