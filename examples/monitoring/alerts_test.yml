# promtool test rules alerts_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'dynamo_disk_free_bytes{instance="n1"}'
        values: "6442450944x20"
      - series: 'dynamo_disk_space{instance="n1", state="low"}'
        values: "0 1 1 1 1 1 1 1 0 0"
      - series: 'dynamo_disk_space{instance="n1", state="full"}'
        values: "0 0 0 0 0 0 0 0 1 0"
      - series: 'dynamo_read_only{instance="n1"}'
        values: "0 0 0 0 0 0 0 0 1 1"
    alert_rule_test:
      - eval_time: 7m
        alertname: DiskNearlyFull
        exp_alerts:
          - exp_labels: { instance: n1 }
            exp_annotations:
              summary: "The node at n1 has 6GiB of free space"
              action: "Delete files or keys, make room there, or add a node with `dynamo join`."
      - { eval_time: 7m, alertname: DiskFull, exp_alerts: [] }
      - eval_time: 8m
        alertname: DiskFull
        exp_alerts:
          - exp_labels: { instance: n1, state: full }
            exp_annotations:
              summary: "The disk of the node at n1 is full: it accepts only deletes"
              action: "Delete files or keys, or make room there. It accepts writes again by itself."
      - { eval_time: 8m, alertname: NodeReadOnly, exp_alerts: [] }
      - eval_time: 9m
        alertname: NodeReadOnly
        exp_alerts:
          - exp_labels: { instance: n1 }
            exp_annotations:
              summary: "The node at n1 rejects writes"
              action: "`dynamo status` has the reason. It accepts writes again as soon as its disk does."
  - interval: 1m
    input_series:
      - series: 'up{job="dynamo", instance="n1"}'
        values: "1 1 0 0 0 0"
      - series: 'dynamo_hint_age_seconds{instance="n2", owner="n1"}'
        values: "0 60 120 300 660 720"
      - series: 'dynamo_request_duration_seconds_bucket{instance="n2", operation="put", le="0.5"}'
        values: "0+10x20"
      - series: 'dynamo_request_duration_seconds_bucket{instance="n2", operation="put", le="1.0"}'
        values: "0+100x20"
      - series: 'dynamo_request_duration_seconds_bucket{instance="n2", operation="put", le="+Inf"}'
        values: "0+100x20"
      - series: 'mapreduce_master_leads{instance="m1", master="m1"}'
        values: "1 1 1 1 1 1 0 0 0"
      - series: 'mapreduce_tasks{instance="m1", stage="map", state="waiting"}'
        values: "5x20"
      - series: 'mapreduce_slots{instance="m1", worker="w1"}'
        values: "2 2 2 stale"
    alert_rule_test:
      - { eval_time: 2m, alertname: ServerDown, exp_alerts: [] }
      - eval_time: 3m
        alertname: ServerDown
        exp_alerts:
          - exp_labels: { job: dynamo, instance: n1 }
            exp_annotations:
              summary: "n1 does not answer"
              action: "`mapreduce up` on its host starts it again; its log says why it ended."
      - { eval_time: 3m, alertname: HintsUndelivered, exp_alerts: [] }
      - eval_time: 4m
        alertname: HintsUndelivered
        exp_alerts:
          - exp_labels: { instance: n2, owner: n1 }
            exp_annotations:
              summary: "n1 lacks writes that are 11m 0s old"
              action: "Start n1. If its machine is lost, `dynamo replace` or `dynamo remove` it."
      - eval_time: 10m
        alertname: RequestsSlow
        exp_alerts:
          - exp_labels: { instance: n2, operation: put }
            exp_annotations:
              summary: "1% of put at n2 take over 994.4ms"
              action: "`dynamo stats` shows commits and queues; a slow disk shows in \"commit ms\"."
      - { eval_time: 5m, alertname: NoLeadingMaster, exp_alerts: [] }
      - eval_time: 8m
        alertname: NoLeadingMaster
        exp_alerts:
          - exp_annotations:
              summary: "No master leads: no task starts"
              action: "A majority of the masters must run and reach each other."
      - { eval_time: 2m, alertname: NoWorkerForTasks, exp_alerts: [] }
      - eval_time: 6m
        alertname: NoWorkerForTasks
        exp_alerts:
          - exp_annotations:
              summary: "5 tasks wait, and no worker is up"
              action: "`mapreduce up` starts the workers."
