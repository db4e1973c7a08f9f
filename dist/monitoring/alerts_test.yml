# promtool test rules alerts_test.yml
rule_files: [alerts.yml]

tests:
  - name: all is well for an hour, then everything fails
    interval: 1m
    input_series:
      - {series: 'up{job="gofs"}', values: 1+0x60 0+0x60}
      - {series: 'gofs_pool_quorum{job="gofs"}', values: 1+0x60 0+0x60}
      - {series: 'gofs_node_up{job="gofs", hostname="s2"}', values: 1+0x60 0+0x60}
      - {series: 'gofs_set_quorum{job="gofs", volume="v"}', values: 1+0x60 0+0x60}
      - {series: 'gofs_set_copies_missing{job="gofs", volume="v"}', values: 0+0x60 2+0x60}
      - {series: 'gofs_volume_split_brain_entries{job="gofs", volume="v"}', values: 0+0x60 1+0x60}
      - {series: 'gofs_brick_corrupt_files{job="gofs", volume="v", state="lost"}', values: 0+0x60 1+0x60}
      - {series: 'gofs_volume_heal_entries{job="gofs", volume="v"}', values: 0+0x60 9+0x60}
      - {series: 'gofs_certificate_end_time_seconds{job="gofs"}', values: 9000000+0x60 90000+0x60}
      - {series: 'gofs_geo_lag_seconds{job="gofs", volume="v"}', values: 5+0x60 1000+60x60}
      - {series: 'gofs_geo_late{job="gofs", volume="v"}', values: 0+0x60 1+0x60}
      - {series: 'gofs_job_state{job="gofs", kind="drain", state="waits"}', values: 0+0x60 1+0x60}
      - {series: 'gofs_findings{job="gofs", check="clock"}', values: 0+0x60 1+0x60}
      - {series: 'gofs_brick_bytes{job="gofs", state="total"}', values: 100+0x60 100+0x60}
      - {series: 'gofs_brick_bytes{job="gofs", state="free"}', values: 50+0x60 1+0x60}
      - {series: 'gofs_brick_inodes{job="gofs", state="total"}', values: 100+0x60 100+0x60}
      - {series: 'gofs_brick_inodes{job="gofs", state="free"}', values: 50+0x60 1+0x60}
      - {series: 'gofs_volume_bytes{job="gofs", state="total"}', values: 100+0x60 100+0x60}
      - {series: 'gofs_volume_bytes{job="gofs", state="free"}', values: 50+0x60 1+0x60}
      - {series: 'gofs_device_bytes{job="gofs", state="total"}', values: 100+0x60 100+0x60}
      - {series: 'gofs_device_bytes{job="gofs", state="free"}', values: 50+0x60 1+0x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="GofsSetWithoutQuorum"}', value: 1}
          - {labels: '{alertname="GofsSplitBrain"}', value: 1}
          - {labels: '{alertname="GofsCorruptFiles"}', value: 1}
          - {labels: '{alertname="GofsPoolWithoutQuorum"}', value: 1}
          - {labels: '{alertname="GofsPoolSilent"}', value: 1}
          - {labels: '{alertname="GofsDiskFull"}', value: 1}
          - {labels: '{alertname="GofsDaemonSilent"}', value: 1}
          - {labels: '{alertname="GofsPeerAway"}', value: 1}
          - {labels: '{alertname="GofsCopiesMissing"}', value: 1}
          - {labels: '{alertname="GofsHealingStalls"}', value: 1}
          - {labels: '{alertname="GofsDiskNearlyFull"}', value: 1}
          - {labels: '{alertname="GofsInodesNearlyUsedUp"}', value: 1}
          - {labels: '{alertname="GofsVolumeNearlyFull"}', value: 1}
          - {labels: '{alertname="GofsDevicesNearlyPromised"}', value: 1}
          - {labels: '{alertname="GofsCertificateEnds"}', value: 1}
          - {labels: '{alertname="GofsSecondSiteBehind"}', value: 1}
          - {labels: '{alertname="GofsJobStands"}', value: 1}
          - {labels: '{alertname="GofsNeedsAPerson"}', value: 1}

  - name: healing that goes on, and the view of a node that is cut off, wake no person
    interval: 1m
    input_series:
      - {series: 'gofs_volume_heal_entries{job="gofs", volume="v"}', values: 1000-10x60}
      - {series: 'gofs_pool_quorum{job="gofs", instance="s1"}', values: 0+0x60}
      - {series: 'gofs_pool_quorum{job="gofs", instance="s2"}', values: 1+0x60}
      - {series: 'gofs_set_quorum{job="gofs", instance="s1", volume="v"}', values: 0+0x60}
      - {series: 'gofs_set_quorum{job="gofs", instance="s2", volume="v"}', values: 1+0x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples: []
