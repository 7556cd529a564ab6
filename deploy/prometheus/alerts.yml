# Alerts for Quorate; docs/operations/monitoring.md says what to do about each.
# `critical` means that clients get no answers, or cannot write. A client can raise an alert only by filling disks or memory,
# or with calls that do not finish or timers that fail.
groups:
  - name: quorate
    rules:
      - record: cluster_id:quorate_spare_replicas
        expr: sum by (cluster_id) (quorate_working) - max by (cluster_id) (quorate_quorum)

      - alert: QuorateStopped
        expr: cluster_id:quorate_spare_replicas < 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Fewer replicas work than a quorum"}

      # If no replica answers, there is no metric of Quorate to look at.
      - alert: QuorateAllDown
        expr: max by (job) (up{job=~"quorate.*"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Nothing of job {{ $labels.job }} can be scraped"}

      # One replica that lies about its wait must not wake anybody: more than a third have to say so.
      - alert: QuorateStandsStill
        expr: count by (cluster_id) (quorate_stalled_seconds > 30) * 3 > max by (cluster_id) (quorate_replicas) - 1
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Requests wait, and none is executed"}

      - alert: QuorateGatewayNotReady
        expr: quorate_gateway_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The gateway at {{ $labels.instance }} does not reach a quorum"}

      - alert: QuorateNoneMayFail
        expr: cluster_id:quorate_spare_replicas == 0 and on (cluster_id) quorate_replicas > quorate_quorum
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The cluster stops if one more replica fails"}

      - alert: QuorateDown
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot be scraped"}

      # QuorateDown and QuorateViewsChange both miss a process that crashes and comes back quickly.
      - alert: QuorateRestarts
        expr: changes(process_start_time_seconds{job=~"quorate.*"}[15m]) > 2 or on (instance) quorate_recent_crashes > 2
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} restarts again and again"}

      # More than f replicas have to say so, here and in the next two.
      - alert: QuorateCallsDropped
        expr: count by (cluster_id) (quorate_dropped_calls > 0) * 3 > max by (cluster_id) (quorate_replicas) - 1
        labels: {severity: warning}
        annotations: {summary: "Calls did not finish, and were dropped"}

      - alert: QuorateSuspended
        expr: count by (cluster_id) (quorate_suspensions > 0) * 3 > max by (cluster_id) (quorate_replicas) - 1
        labels: {severity: warning}
        annotations: {summary: "A key's calls or a method's timers are suspended"}

      - alert: QuorateAccessTableFull
        expr: count by (cluster_id) (quorate_access_table_percent >= 80) * 3 > max by (cluster_id) (quorate_replicas) - 1
        labels: {severity: warning}
        annotations: {summary: "The table of clients is nearly full"}

      - alert: QuorateReplicaNotWorking
        expr: quorate_working == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Replica {{ $labels.replica }} runs, and does not vote or lags"}

      # A replica that is down or silent has its own alert, so both ends have to work.
      - alert: QuorateLinkDown
        expr: |
          quorate_link_up == 0
            and on (cluster_id, replica) quorate_working == 1
            and on (cluster_id, peer) label_replace(quorate_working == 1, "peer", "$1", "replica", "(.*)")
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Replica {{ $labels.replica }} does not hear replica {{ $labels.peer }}"}

      - alert: QuorateGatewayLinkDown
        expr: |
          quorate_gateway_link_up == 0
            and on (cluster_id, peer) label_replace(quorate_working == 1, "peer", "$1", "replica", "(.*)")
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The gateway at {{ $labels.instance }} does not hear replica {{ $labels.peer }}"}

      - alert: QuorateViewsChange
        expr: >-
          min by (cluster_id) (
            increase(quorate_view_changes_total[15m]) - increase(quorate_hand_overs_total[15m])
            or increase(quorate_view_changes_total[15m])
          ) > 4
        labels: {severity: warning}
        annotations: {summary: "The primary is replaced again and again"}

      - alert: QuorateStateDiffers
        expr: max by (cluster_id) (quorate_state_differs) == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Replicas sign different states, and are not repaired"}

      - alert: QuorateDiskRefuses
        expr: quorate_storage_trouble == 1
        for: 30s
        labels: {severity: warning}
        annotations: {summary: "The disk of replica {{ $labels.replica }} is full or broken"}

      - alert: QuorateDiskFillsUp
        expr: |
          (quorate_disk_room_bytes or quorate_disk_free_bytes) < 0.05 * quorate_disk_size_bytes
            or predict_linear(quorate_disk_free_bytes[6h], 24 * 3600) < 0
              and quorate_disk_free_bytes < 0.4 * quorate_disk_size_bytes
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The disk of replica {{ $labels.replica }} is nearly full, or will be within a day"}

      - alert: QuorateDiskAlarm
        # More than f replicas have to say so.
        expr: count by (cluster_id) (quorate_disk_alarm == 1) * 3 > max by (cluster_id) (quorate_replicas) - 1
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Disks or memory are nearly full, and writes that add data are refused"}

      - alert: QuorateMemoryFillsUp
        expr: quorate_memory_room_bytes < 0.05 * quorate_memory_limit_bytes
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The memory of replica {{ $labels.replica }} is nearly full"}

      - alert: QuorateTimerFailed
        expr: count by (cluster_id, method, exception) (quorate_failed_timers > 0) * 3 > on (cluster_id) group_left max by (cluster_id) (quorate_replicas) - 1
        labels: {severity: warning}
        annotations: {summary: "A timer of {{ $labels.method }} has failed with {{ $labels.exception }}"}

      - alert: QuorateVolumesExceedDisk
        expr: quorate_disk_promised_bytes > clamp_min(quorate_disk_room_bytes, 0)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The disk of replica {{ $labels.replica }} cannot hold the volumes when they are full"}

      - alert: QuorateDiskSlow
        expr: quorate_disk_sync_seconds > 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The disk of replica {{ $labels.replica }} is slow, or hangs"}

      - alert: QuorateClockWrong
        expr: abs(quorate_clock_timestamp_seconds - timestamp(quorate_clock_timestamp_seconds)) > 5
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The clock of replica {{ $labels.replica }} differs from that of Prometheus"}

      - alert: QuorateTimeAhead
        expr: count by (cluster_id) (quorate_clock_behind == 1) * 3 > max by (cluster_id) (quorate_replicas) - 1
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The cluster's time is ahead of the clocks: check them, then run `quorate reset-time`"}

      - alert: QuorateEvidence
        # A replica may lie about this, so the alert names nobody. The command checks the evidence.
        expr: max by (cluster_id) (quorate_evidence) > 0
        labels: {severity: warning}
        annotations: {summary: "A replica keeps evidence of a lie: run `quorate evidence list`"}

      - alert: QuorateReplicaRefused
        # More than f replicas have to say so.
        expr: >-
          count by (cluster_id, peer) (quorate_peer_refused == 1) * 3
          > on (cluster_id) group_left max by (cluster_id) (quorate_replicas) - 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Several replicas refuse the messages of replica {{ $labels.peer }}"}

      - alert: QuorateReplicaOutvoted
        expr: sum by (cluster_id, peer) (increase(quorate_gateway_outvoted_total[1h])) > 2
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Gateways outvote the answers of replica {{ $labels.peer }}"}

      - alert: QuorateCertificateEnds
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: >-
            The {{ if $labels.replica }}certificate of replica {{ $labels.replica }}
            {{- else }}{{ $labels.certificate }} certificate of the gateway at {{ $labels.instance }}{{ end }}
            ends within two weeks

      - alert: QuorateCertificateRefused
        expr: quorate_certificate_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.replica }}Replica {{ $labels.replica }}{{ else }}The gateway at {{ $labels.instance }}{{ end }}
            refuses its new certificate, and would not start again
