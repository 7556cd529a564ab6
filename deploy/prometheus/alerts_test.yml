# promtool test rules alerts_test.yml. A sample a minute; an entry without `exp_alerts` expects silence.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a replica is killed
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{cluster_id="a",replica="0"}', values: 3x30}
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x30}
      - {series: 'quorate_working{cluster_id="a",replica="0"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="1"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="2"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="3"}', values: 1x2 stale}
      - {series: 'up{job="quorate",instance="c:1"}', values: 1x30}
      - {series: 'up{job="quorate",instance="d:1"}', values: 1x2 0x27}
      - {series: 'quorate_link_up{cluster_id="a",replica="0",peer="3"}', values: 1x2 0x27}
    alert_rule_test:
      - {eval_time: 2m, alertname: QuorateDown}
      - {eval_time: 5m, alertname: QuorateNoneMayFail}
      - eval_time: 5m
        alertname: QuorateDown
        exp_alerts:
          - exp_labels: {severity: "warning", job: "quorate", instance: "d:1"}
            exp_annotations: {summary: "d:1 cannot be scraped"}
      - eval_time: 10m
        alertname: QuorateNoneMayFail
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "The cluster stops if one more replica fails"}
      - {eval_time: 10m, alertname: QuorateStopped}
      - {eval_time: 10m, alertname: QuorateAllDown}
      - {eval_time: 10m, alertname: QuorateLinkDown}

  - name: two replicas are killed
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{cluster_id="a",replica="0"}', values: 3x30}
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x30}
      - {series: 'quorate_working{cluster_id="a",replica="0"}', values: 0x30}
      - {series: 'quorate_working{cluster_id="a",replica="1"}', values: 0x30}
      - {series: 'quorate_gateway_ready{cluster_id="a",instance="g:1"}', values: 0x30}
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateStopped
        exp_alerts:
          - exp_labels: {severity: "critical", cluster_id: "a"}
            exp_annotations: {summary: "Fewer replicas work than a quorum"}
      - eval_time: 2m
        alertname: QuorateGatewayNotReady
        exp_alerts:
          - exp_labels: {severity: "critical", instance: "g:1", cluster_id: "a"}
            exp_annotations: {summary: "The gateway at g:1 does not reach a quorum"}

  - name: a gateway does not hear one replica that works, and one that is down
    interval: 1m
    input_series:
      - {series: 'quorate_working{cluster_id="a",replica="1"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="2"}', values: 1x30}
      - {series: 'quorate_gateway_link_up{cluster_id="a",instance="g:1",peer="1"}', values: 1x30}
      - {series: 'quorate_gateway_link_up{cluster_id="a",instance="g:1",peer="2"}', values: 0x30}
      - {series: 'quorate_gateway_link_up{cluster_id="a",instance="g:1",peer="3"}', values: 0x30}
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateGatewayLinkDown
        exp_alerts:
          - exp_labels: {severity: "warning", instance: "g:1", cluster_id: "a", peer: "2"}
            exp_annotations: {summary: "The gateway at g:1 does not hear replica 2"}

  - name: all are killed
    interval: 1m
    input_series:
      - {series: 'up{job="quorate",instance="c:1"}', values: 0x30}
      - {series: 'up{job="node",instance="c:2"}', values: 0x30}
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateAllDown
        exp_alerts:
          - exp_labels: {severity: "critical", job: "quorate"}
            exp_annotations: {summary: "Nothing of job quorate can be scraped"}

  - name: a cluster of one has no margin to lose
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{cluster_id="a",replica="0"}', values: 1x30}
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="0"}', values: 1x30}
    alert_rule_test:
      - {eval_time: 10m, alertname: QuorateNoneMayFail}
      - {eval_time: 10m, alertname: QuorateStopped}

  - name: a link carries nothing one way
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{cluster_id="a",replica="0"}', values: 3x30}
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x30}
      - {series: 'quorate_working{cluster_id="a",replica="0"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="1"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="2"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="3"}', values: 1x30}
      - {series: 'quorate_link_up{cluster_id="a",replica="2",peer="3"}', values: 0x30}
      - {series: 'quorate_link_up{cluster_id="a",replica="3",peer="2"}', values: 1x30}
    alert_rule_test:
      - eval_time: 2m
        alertname: QuorateLinkDown
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "2", peer: "3", cluster_id: "a"}
            exp_annotations: {summary: "Replica 2 does not hear replica 3"}
      - {eval_time: 10m, alertname: QuorateStopped}
      - {eval_time: 10m, alertname: QuorateReplicaNotWorking}

  - name: a disk is full
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{cluster_id="a",replica="0"}', values: 3x30}
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x30}
      - {series: 'quorate_working{cluster_id="a",replica="0"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="1"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="2"}', values: 1x30}
      - {series: 'quorate_working{cluster_id="a",replica="3"}', values: 0x30}
      - {series: 'quorate_storage_trouble{cluster_id="a",replica="3"}', values: 1x30}
      - {series: 'quorate_disk_free_bytes{cluster_id="a",replica="3"}', values: 0x30}
      - {series: 'quorate_disk_free_bytes{cluster_id="a",replica="2"}', values: 900x30}
      - {series: 'quorate_disk_size_bytes{cluster_id="a",replica="2"}', values: 1000x30}
      - {series: 'quorate_disk_size_bytes{cluster_id="a",replica="3"}', values: 1000x30}
      - {series: 'quorate_link_up{cluster_id="a",replica="3",peer="0"}', values: 0x30}
      - {series: 'quorate_link_up{cluster_id="a",replica="0",peer="3"}', values: 0x30}
    alert_rule_test:
      - eval_time: 1m
        alertname: QuorateDiskRefuses
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "3", cluster_id: "a"}
            exp_annotations: {summary: "The disk of replica 3 is full or broken"}
      - eval_time: 6m
        alertname: QuorateReplicaNotWorking
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "3", cluster_id: "a"}
            exp_annotations: {summary: "Replica 3 runs, and does not vote or lags"}
      - eval_time: 11m
        alertname: QuorateDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "3", cluster_id: "a"}
            exp_annotations: {summary: "The disk of replica 3 is nearly full, or will be within a day"}
      - {eval_time: 11m, alertname: QuorateLinkDown}

  - name: the volumes exceed a disk, one replica claims the disk alarm, and later a second one
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{cluster_id="a",replica="0"}', values: 3x30}
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x30}
      - {series: 'quorate_disk_alarm{cluster_id="a",replica="0"}', values: 1x30}
      - {series: 'quorate_disk_alarm{cluster_id="a",replica="1"}', values: 0x10 1x19}
      - {series: 'quorate_disk_room_bytes{cluster_id="a",replica="0"}', values: -5x30}
      - {series: 'quorate_disk_promised_bytes{cluster_id="a",replica="0"}', values: 0x30}
      - {series: 'quorate_disk_room_bytes{cluster_id="a",replica="1"}', values: 100x30}
      - {series: 'quorate_disk_promised_bytes{cluster_id="a",replica="1"}', values: 200x30}
    alert_rule_test:
      - {eval_time: 10m, alertname: QuorateDiskAlarm}
      - eval_time: 13m
        alertname: QuorateDiskAlarm
        exp_alerts:
          - exp_labels: {severity: "critical", cluster_id: "a"}
            exp_annotations: {summary: "Disks or memory are nearly full, and writes that add data are refused"}
      - eval_time: 13m
        alertname: QuorateVolumesExceedDisk
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "1", cluster_id: "a"}
            exp_annotations: {summary: "The disk of replica 1 cannot hold the volumes when they are full"}

  - name: the memory of one replica fills up
    interval: 1m
    input_series:
      - {series: 'quorate_memory_limit_bytes{cluster_id="a",replica="0"}', values: 1000x30}
      - {series: 'quorate_memory_room_bytes{cluster_id="a",replica="0"}', values: 300x5 40x24}
    alert_rule_test:
      - {eval_time: 14m, alertname: QuorateMemoryFillsUp}
      - eval_time: 17m
        alertname: QuorateMemoryFillsUp
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "0", cluster_id: "a"}
            exp_annotations: {summary: "The memory of replica 0 is nearly full"}

  - name: a timer fails, as first one replica says, and then two
    interval: 1m
    input_series:
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x20}
      - {series: 'quorate_failed_timers{cluster_id="a",replica="0",method="A.b",exception="KeyError"}', values: 1x20}
      - {series: 'quorate_failed_timers{cluster_id="a",replica="1",method="A.b",exception="KeyError"}', values: _x10 1x9}
    alert_rule_test:
      - {eval_time: 5m, alertname: QuorateTimerFailed}
      - eval_time: 13m
        alertname: QuorateTimerFailed
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a", method: "A.b", exception: "KeyError"}
            exp_annotations: {summary: "A timer of A.b has failed with KeyError"}

  - name: a disk fills up, and another hangs
    interval: 1m
    input_series:
      - {series: 'quorate_disk_free_bytes{cluster_id="a",replica="0"}', values: 390-1x30}
      - {series: 'quorate_disk_size_bytes{cluster_id="a",replica="0"}', values: 1000x30}
      - {series: 'quorate_disk_sync_seconds{cluster_id="a",replica="0"}', values: 0.002x30}
      - {series: 'quorate_disk_sync_seconds{cluster_id="a",replica="1"}', values: 5+60x30}
    alert_rule_test:
      - eval_time: 20m
        alertname: QuorateDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "0", cluster_id: "a"}
            exp_annotations: {summary: "The disk of replica 0 is nearly full, or will be within a day"}
      - eval_time: 6m
        alertname: QuorateDiskSlow
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "1", cluster_id: "a"}
            exp_annotations: {summary: "The disk of replica 1 is slow, or hangs"}

  - name: one replica stalls, and later a second one
    interval: 1m
    input_series:
      - {series: 'quorate_quorum{cluster_id="a",replica="0"}', values: 3x30}
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x30}
      - {series: 'quorate_stalled_seconds{cluster_id="a",replica="0"}', values: 0+60x30}
      - {series: 'quorate_stalled_seconds{cluster_id="a",replica="1"}', values: 0x10 60+60x19}
    alert_rule_test:
      - {eval_time: 9m, alertname: QuorateStandsStill}
      - eval_time: 13m
        alertname: QuorateStandsStill
        exp_alerts:
          - exp_labels: {severity: "critical", cluster_id: "a"}
            exp_annotations: {summary: "Requests wait, and none is executed"}

  - name: one replica changes views alone, and later all do
    interval: 1m
    input_series:
      - {series: 'quorate_view_changes_total{cluster_id="a",replica="0"}', values: 0+1x30}
      - {series: 'quorate_view_changes_total{cluster_id="a",replica="1"}', values: 0x15 1+1x14}
    alert_rule_test:
      - {eval_time: 15m, alertname: QuorateViewsChange}
      - eval_time: 25m
        alertname: QuorateViewsChange
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "The primary is replaced again and again"}

  - name: the primary is moved again and again
    interval: 1m
    input_series:
      - {series: 'quorate_view_changes_total{cluster_id="a",replica="0"}', values: 0+1x30}
      - {series: 'quorate_hand_overs_total{cluster_id="a",replica="0"}', values: 0+1x30}
    alert_rule_test:
      - {eval_time: 25m, alertname: QuorateViewsChange}

  - name: two rolling restarts, and a replica that keeps crashing
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="quorate",instance="a:9710"}', values: 1x3 2x3 3x8}
      - {series: 'process_start_time_seconds{job="quorate",instance="b:9710"}', values: 1x3 2x3 3x3 4x4}
      - {series: 'process_start_time_seconds{job="other",instance="c:9100"}', values: 1+1x16}
      - {series: 'quorate_recent_crashes{job="quorate",instance="b:9710"}', values: 3x16}
      - {series: 'quorate_recent_crashes{job="quorate",instance="d:9710"}', values: 3x16}  # all between two scrapes
    alert_rule_test:
      - eval_time: 14m
        alertname: QuorateRestarts
        exp_alerts:
          - exp_labels: {severity: "warning", job: "quorate", instance: "d:9710"}
            exp_annotations: {summary: "d:9710 restarts again and again"}
          - exp_labels: {severity: "warning", job: "quorate", instance: "b:9710"}
            exp_annotations: {summary: "b:9710 restarts again and again"}

  - name: one replica claims trouble with clients, and later a second one
    interval: 1m
    input_series:
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x10}
      - {series: 'quorate_dropped_calls{cluster_id="a",replica="0"}', values: 1x10}
      - {series: 'quorate_dropped_calls{cluster_id="a",replica="1"}', values: 0x5 1x4}
      - {series: 'quorate_suspensions{cluster_id="a",replica="0"}', values: 1x10}
      - {series: 'quorate_suspensions{cluster_id="a",replica="1"}', values: 0x5 1x4}
      - {series: 'quorate_access_table_percent{cluster_id="a",replica="0"}', values: 80x10}
      - {series: 'quorate_access_table_percent{cluster_id="a",replica="1"}', values: 0x5 80x4}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateCallsDropped}
      - eval_time: 8m
        alertname: QuorateCallsDropped
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "Calls did not finish, and were dropped"}
      - {eval_time: 4m, alertname: QuorateSuspended}
      - eval_time: 8m
        alertname: QuorateSuspended
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "A key's calls or a method's timers are suspended"}
      - {eval_time: 4m, alertname: QuorateAccessTableFull}
      - eval_time: 8m
        alertname: QuorateAccessTableFull
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "The table of clients is nearly full"}

  - name: states differ, and a certificate ends
    interval: 1m
    input_series:
      - {series: 'quorate_state_differs{cluster_id="a",replica="0"}', values: 1x30}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{cluster_id="a",replica="0"}', values: 1000000x30}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{cluster_id="a",replica="1"}', values: 2000000x30}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{cluster_id="a",protocol="redis",certificate="cluster",instance="g:1"}', values: 1000000x30}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{cluster_id="a",protocol="redis",certificate="listener",instance="g:1"}', values: 2000000x30}
      - {series: 'quorate_certificate_refused{cluster_id="a",replica="0"}', values: 0x30}
      - {series: 'quorate_certificate_refused{cluster_id="a",replica="1"}', values: 1x30}
      - {series: 'quorate_certificate_refused{cluster_id="a",protocol="nfs",certificate="cluster",instance="g:2"}', values: 1x30}
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateStateDiffers
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "Replicas sign different states, and are not repaired"}
      - eval_time: 1m
        alertname: QuorateCertificateEnds
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "0", cluster_id: "a"}
            exp_annotations: {summary: "The certificate of replica 0 ends within two weeks"}
          - exp_labels: {severity: "warning", protocol: "redis", certificate: "cluster", instance: "g:1", cluster_id: "a"}
            exp_annotations: {summary: "The cluster certificate of the gateway at g:1 ends within two weeks"}
      - eval_time: 1m
        alertname: QuorateCertificateRefused
      - eval_time: 6m
        alertname: QuorateCertificateRefused
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "1", cluster_id: "a"}
            exp_annotations: {summary: "Replica 1 refuses its new certificate, and would not start again"}
          - exp_labels: {severity: "warning", protocol: "nfs", certificate: "cluster", instance: "g:2", cluster_id: "a"}
            exp_annotations: {summary: "The gateway at g:2 refuses its new certificate, and would not start again"}

  - name: a clock is a minute ahead
    interval: 1m
    input_series:
      - {series: 'quorate_clock_timestamp_seconds{cluster_id="a",replica="0"}', values: 1+60x10}
      - {series: 'quorate_clock_timestamp_seconds{cluster_id="a",replica="1"}', values: 60+60x10}
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateClockWrong
        exp_alerts:
          - exp_labels: {severity: "warning", replica: "1", cluster_id: "a"}
            exp_annotations: {summary: "The clock of replica 1 differs from that of Prometheus"}

  - name: the agreed time is ahead of two clocks in one cluster, and of one clock in another
    interval: 1m
    input_series:
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x10}
      - {series: 'quorate_replicas{cluster_id="b",replica="0"}', values: 4x10}
      - {series: 'quorate_clock_behind{cluster_id="a",replica="0"}', values: 1x10}
      - {series: 'quorate_clock_behind{cluster_id="a",replica="1"}', values: 1x10}
      - {series: 'quorate_clock_behind{cluster_id="b",replica="0"}', values: 1x10}
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateTimeAhead
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "The cluster's time is ahead of the clocks: check them, then run `quorate reset-time`"}

  - name: replica 3 lies, and accuses replica 0
    interval: 1m
    input_series:
      - {series: 'quorate_replicas{cluster_id="a",replica="0"}', values: 4x10}
      - {series: 'quorate_evidence{cluster_id="a",replica="0"}', values: 1x10}
      - {series: 'quorate_peer_refused{cluster_id="a",replica="0",peer="3"}', values: 1x10}
      - {series: 'quorate_peer_refused{cluster_id="a",replica="1",peer="3"}', values: 1x10}
      - {series: 'quorate_peer_refused{cluster_id="a",replica="3",peer="0"}', values: 1x10}
      - {series: 'quorate_gateway_outvoted_total{cluster_id="a",protocol="redis",peer="3"}', values: 0+5x10}
      - {series: 'quorate_gateway_outvoted_total{cluster_id="a",protocol="redis",peer="0"}', values: 0x10}
    alert_rule_test:
      - eval_time: 6m
        alertname: QuorateEvidence
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a"}
            exp_annotations: {summary: "A replica keeps evidence of a lie: run `quorate evidence list`"}
      - eval_time: 6m
        alertname: QuorateReplicaRefused
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a", peer: "3"}
            exp_annotations: {summary: "Several replicas refuse the messages of replica 3"}
      - eval_time: 6m
        alertname: QuorateReplicaOutvoted
        exp_alerts:
          - exp_labels: {severity: "warning", cluster_id: "a", peer: "3"}
            exp_annotations: {summary: "Gateways outvote the answers of replica 3"}
