# Prometheus alert rules for the metrics of holdfastotel. Adjust the thresholds to your locks.
#
# A counter has no series until its first event, and increase() misses that event. The "unless … offset" terms catch it.
# Waits for rate limits, and those of an election's followers, are meant to be long. The rules on waiting leave them out.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastHoldLost
        expr: >
          increase(holdfast_hold_losses_total[10m]) > 0
          or (holdfast_hold_losses_total unless holdfast_hold_losses_total offset 10m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lost a lock while it worked ({{ $labels.error_type }})"
          action: Search its log for "hold lost", and check what the holder wrote.

      - alert: HoldfastDeadlock
        expr: >
          increase(holdfast_deadlocks_total[10m]) > 0
          or (holdfast_deadlocks_total unless holdfast_deadlocks_total offset 10m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is or was part of a deadlock"
          action: Run holdfast waits, or search its log for "deadlock".

      - alert: HoldfastRenewalsFail
        expr: sum by (job, instance) (rate(holdfast_renewal_failures_total[1m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to renew leases"
          action: Run holdfast doctor. Holds are lost when their leases expire.

      - alert: HoldfastWaitersPileUp
        expr: sum by (job) (holdfast_wait_active{holdfast_kind!~"limiter|quota", holdfast_election!="true"}) > 20
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} calls of {{ $labels.job }} are waiting for locks"
          action: Run holdfast ls --stuck to find a holder that hangs.

      - alert: HoldfastSlowWaits
        expr: >
          histogram_quantile(0.99,
            sum by (job, le) (rate(holdfast_wait_duration_seconds_bucket{holdfast_kind!~"limiter|quota", holdfast_election!="true"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1% of the calls of {{ $labels.job }} wait for over {{ $value | humanizeDuration }}"
          action: Run holdfast waits. If no holder hangs, a name is overloaded.

      # To name the job in these alerts, add the attributes of WithNameAttributes to "by". A job that no process has
      # reports nothing, so also alert on absent(holdfast_job_overdue_seconds{job="your-service"}).
      - alert: HoldfastJobOverdue
        expr: max by (job) (holdfast_job_overdue_seconds) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A scheduled job of {{ $labels.job }} is overdue by {{ $value | humanizeDuration }}"
          action: Run holdfast ls. If the job's lock is held, its holder hangs. Otherwise search the log for "waits for Redis".

      - alert: HoldfastJobFailing
        expr: max by (job) (holdfast_job_failing_seconds) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A scheduled job of {{ $labels.job }} has been failing for {{ $value | humanizeDuration }}"
          action: Run holdfast ls, and search the log for "a job failed".
