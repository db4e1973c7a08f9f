# Alerts for gofs. Each Prometheus job is one pool (see prometheus.yml). Several nodes report on the same replica set
# or volume, so each rule aggregates them into one alert. If they disagree, the node that can reach the most bricks is
# believed, since the other one is probably partitioned.
# A busy node may not count the pending heals of every volume on each scrape, so the rules use the last known count.
groups:
  - name: gofs
    rules:
      - alert: GofsSetWithoutQuorum
        expr: max by (job, volume, set) (gofs_set_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Files in set {{ $labels.set }} of volume {{ $labels.volume }} are unavailable."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsSplitBrain
        expr: max by (job, volume) (last_over_time(gofs_volume_split_brain_entries[10m])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} has {{ $value }} entries in split-brain."
          description: "gofs volume heal {{ $labels.volume }} info split-brain"

      - alert: GofsCorruptFiles
        expr: max by (job, volume) (gofs_brick_corrupt_files{state="lost"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} has corrupt files that no brick can repair."
          description: "gofs volume bitrot {{ $labels.volume }} scrub status"

      - alert: GofsPoolWithoutQuorum
        expr: max by (job) (gofs_pool_quorum) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The configuration of the pool cannot be changed."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsPoolSilent
        expr: max by (job) (up{job=~"gofs.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape any node, so no other alert can fire."
          description: "systemctl status gofsd, on any server"

      - alert: GofsDiskFull
        expr: min by (job, instance) (gofs_brick_bytes{state="free"} / ignoring (state) gofs_brick_bytes{state="total"}) < 0.03
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsDaemonSilent
        expr: up{job=~"gofs.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding to Prometheus."
          description: "systemctl status gofsd, on that server"

      - alert: GofsPeerAway
        expr: min by (job, hostname) (gofs_node_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.hostname }} is unreachable from at least one other node."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsCopiesMissing
        expr: min by (job, volume, set) (gofs_set_copies_missing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Set {{ $labels.set }} of volume {{ $labels.volume }} lacks {{ $value }} of its bricks."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsHealingStalls
        expr: >-
          max by (job, volume)
          (last_over_time(gofs_volume_heal_entries[10m]) > 0 and delta(gofs_volume_heal_entries[15m]) >= 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The number of entries to heal in volume {{ $labels.volume }} is not decreasing."
          description: "gofs volume heal {{ $labels.volume }} info"

      - alert: GofsDiskNearlyFull
        expr: min by (job, instance) (gofs_brick_bytes{state="free"} / ignoring (state) gofs_brick_bytes{state="total"}) < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsInodesNearlyUsedUp
        expr: min by (job, instance) (gofs_brick_inodes{state="free"} / ignoring (state) gofs_brick_inodes{state="total"}) < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} of its inodes left."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsVolumeNearlyFull
        expr: min by (job, volume) (gofs_volume_bytes{state="free"} / ignoring (state) gofs_volume_bytes{state="total"}) < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} has {{ $value | humanizePercentage }} left."
          description: "Run gofs doctor to see the cause and how to fix it."

      - alert: GofsDevicesNearlyPromised
        expr: sum by (job) (gofs_device_bytes{state="free"}) / sum by (job) (gofs_device_bytes{state="total"}) < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "There will soon be no free space for new volumes."
          description: "gofs device add HOST:/DIRECTORY"

      - alert: GofsCertificateEnds
        expr: gofs_certificate_end_time_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The web certificate of {{ $labels.instance }} expires within two weeks."
          description: "Renew {{ $labels.file }}; no restart is needed."

      - alert: GofsSecondSiteBehind
        expr: max by (job, volume, peer) (gofs_geo_lag_seconds and gofs_geo_late > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Geo-replication of volume {{ $labels.volume }} is {{ $value | humanizeDuration }} behind."
          description: "gofs volume geo-replication {{ $labels.volume }} status"

      - alert: GofsJobStands
        expr: max by (job, volume, kind) (gofs_job_state{kind!="heal", state=~"waits|failed"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} of volume {{ $labels.volume }} is not making progress."
          description: "gofs job list"

      - alert: GofsNeedsAPerson
        expr: max by (job, check) (gofs_findings{check=~"brick-unfit|device-unusable|healer-down|heal-off|job-failed|clock|state-disk-full|node-behind|conflict-files|quota-reached|quota-count-failed|geo-differs|geo-faulty|rot-pending|rot-repaired|rot-unchecked"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "gofs doctor reports {{ $labels.check }}."
          description: "Run gofs doctor to see the cause and how to fix it."
