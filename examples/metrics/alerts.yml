# Prometheus alert rules for the metrics of holdfastotel. Adjust the thresholds to your locks.
#
# The scrape interval must be a minute or less. If your service uses WithPrefix, add --prefix to the commands below.
#
# Waits for rate limits, and those of an election's followers and a job's standbys, are meant to be long. The rules on
# waiting leave them out. The rules on calls count a multi lock, a quorum or Ensure once, and leave out its inner attempts.
groups:
  - name: holdfast
    rules:
      # A counter has no series until its first event, and increase() misses that event. The second line finds a series
      # that is new. The next two lines ignore a series that only looks new, because it wasn't scraped ten minutes ago.
      # They need the metric "up". If you push metrics, remove them here and in HoldfastDeadlock.
      - alert: HoldfastHoldLost
        expr: >
          increase(holdfast_hold_losses_total[10m]) > 0
          or (holdfast_hold_losses_total unless holdfast_hold_losses_total offset 10m
            unless (holdfast_hold_losses_total == last_over_time(holdfast_hold_losses_total[1d] offset 10m)
              unless on (job, instance) up offset 10m == 1)
          )
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lost a lock while it worked ({{ $labels.error_type }})"
          action: Search its log for "hold lost", and check what the holder wrote.

      - alert: HoldfastDeadlock
        expr: >
          increase(holdfast_deadlocks_total[10m]) > 0
          or (holdfast_deadlocks_total unless holdfast_deadlocks_total offset 10m
            unless (holdfast_deadlocks_total == last_over_time(holdfast_deadlocks_total[1d] offset 10m)
              unless on (job, instance) up offset 10m == 1)
          )
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is or was part of a deadlock"
          action: Run holdfast waits, or search its log for "deadlock".

      # A TryLock that finds the lock busy, and a call that a quota refuses, are "not_acquired", and don't count as failed.
      # A call that waits until its context's deadline counts, except behind a rate limiter. So if a busy lock is normal,
      # let Wait end before the deadline. The rule needs a call or more per minute. Re-entries, which nearly always succeed, don't count.
      # If a service has only rate limiters, it notices a Redis that hangs, but not one that replies after their deadlines.
      - alert: HoldfastCallsFail
        expr: >
          sum by (job, holdfast_kind) (
            rate(holdfast_wait_duration_seconds_count{holdfast_election!="true", holdfast_inner!="true", holdfast_reentry!="true", error_type=~"unavailable|uncertain|denied|not_replicated"}[2m])
            or rate(holdfast_wait_duration_seconds_count{holdfast_election!="true", holdfast_inner!="true", holdfast_reentry!="true", holdfast_kind!="limiter", error_type="timeout"}[2m]))
          / sum by (job, holdfast_kind) (rate(holdfast_wait_duration_seconds_count{holdfast_election!="true", holdfast_inner!="true", holdfast_reentry!="true"}[2m])) > 0.25
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.holdfast_kind }} calls of {{ $labels.job }} fail or time out"
          action: Run holdfast doctor. If Redis is healthy, run holdfast ls --longer-than 2s to find a holder that hangs.

      - alert: HoldfastRenewalsFail
        expr: sum by (job, instance) (rate(holdfast_renewal_failures_total[2m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to renew leases"
          action: Run holdfast doctor. Holds are lost when their leases expire.

      - alert: HoldfastWaitersPileUp
        expr: sum by (job) (holdfast_wait_active{holdfast_kind!~"limiter|quota", holdfast_election!="true", holdfast_inner!="true"}) > 20
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} calls of {{ $labels.job }} are waiting for locks"
          action: Run holdfast ls --stuck to find a holder that hangs. If it finds none, run holdfast doctor, because Redis may be slow.

      - alert: HoldfastSlowWaits
        expr: >
          histogram_quantile(0.99,
            sum by (job, le) (rate(holdfast_wait_duration_seconds_bucket{holdfast_kind!~"limiter|quota", holdfast_election!="true", holdfast_inner!="true"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1% of the calls of {{ $labels.job }} wait for over {{ $value | humanizeDuration }}"
          action: Run holdfast waits. If no holder hangs, run holdfast doctor, because Redis may be slow. Otherwise a name is overloaded.

      # The label "lock" comes from WithNameAttributes in main.go. If your attribute has another name, replace it below.
      # Without an attribute that differs for each job, the alerts name no job, and HoldfastJobMissing fires only when a
      # service has lost all of its jobs.
      - alert: HoldfastJobOverdue
        expr: max by (job, lock) (holdfast_job_overdue_seconds) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The scheduled job {{ $labels.lock }} of {{ $labels.job }} is overdue by {{ $value | humanizeDuration }}"
          action: Run holdfast ls --jobs. If the job's lock is held, its holder hangs. Otherwise search the log for "waits for Redis".

      - alert: HoldfastJobFailing
        expr: max by (job, lock) (holdfast_job_failing_seconds) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled job {{ $labels.lock }} of {{ $labels.job }} has been failing for {{ $value | humanizeDuration }}"
          action: Run holdfast ls --jobs, and search the log for "a job failed" and "didn't finish".

      # A job that no process has reports nothing, so it is never overdue here. This warning lasts for a day.
      - alert: HoldfastJobMissing
        expr: >
          max by (job, lock) (last_over_time(holdfast_job_overdue_seconds[1d]))
          unless max by (job, lock) (holdfast_job_overdue_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No process of {{ $labels.job }} has the scheduled job {{ $labels.lock }} any more"
          action: Check that the service is up, and search its log for "won't run". If the job was retired, silence this for a day.
