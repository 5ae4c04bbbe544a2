# Cases for "promtool test rules". A series has one value per minute. Each check counts the minutes so far in which an
# alert fired, so no samples means that it never fired.
rule_files: [../../../examples/metrics/alerts.yml]
evaluation_interval: 1m
tests:
  - name: the first event pages for ten minutes
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a"}', values: '1x59'}
      - {series: 'holdfast_hold_losses_total{job="shop", instance="a"}', values: '_x20 1x39'}
      - {series: 'holdfast_deadlocks_total{job="shop", instance="a"}', values: '_x20 1x39'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 19m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 59m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 19m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 59m, exp_samples: [{labels: '{}', value: 10}]}

  - name: an event before the first scrape pages
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a"}', values: '_x20 1x39'}
      - {series: 'holdfast_hold_losses_total{job="shop", instance="a"}', values: '_x20 1x39'}
      - {series: 'holdfast_deadlocks_total{job="shop", instance="a"}', values: '_x20 1x39'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}

  - name: a second event pages
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a"}', values: '1x59'}
      - {series: 'holdfast_hold_losses_total{job="shop", instance="a"}', values: '1x29 2x29'}
      - {series: 'holdfast_deadlocks_total{job="shop", instance="a"}', values: '1x29 2x29'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 29m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 30m, exp_samples: [{labels: '{}', value: 11}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 29m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 30m, exp_samples: [{labels: '{}', value: 11}]}

  - name: a failed scrape repeats no page
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a"}', values: '1x29 0 1x28'}
      - {series: 'holdfast_hold_losses_total{job="shop", instance="a"}', values: '1x29 stale 1x28'}
      - {series: 'holdfast_deadlocks_total{job="shop", instance="a"}', values: '1x29 stale 1x28'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 59m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 59m, exp_samples: [{labels: '{}', value: 10}]}

  - name: an outage of Prometheus repeats no page
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a"}', values: '1x19 _x20 1x19'}
      - {series: 'holdfast_hold_losses_total{job="shop", instance="a"}', values: '1x19 _x20 1x19'}
      - {series: 'holdfast_deadlocks_total{job="shop", instance="a"}', values: '1x19 _x20 1x19'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 59m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 59m, exp_samples: [{labels: '{}', value: 10}]}

  - name: an event during failed scrapes pages
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a"}', values: '1x19 0x19 1x19'}
      - {series: 'holdfast_hold_losses_total{job="shop", instance="a"}', values: '1x19 stale _x19 2x19'}
      - {series: 'holdfast_deadlocks_total{job="shop", instance="a"}', values: '1x19 stale _x19 2x19'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 39m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 40m, exp_samples: [{labels: '{}', value: 11}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 39m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 40m, exp_samples: [{labels: '{}', value: 11}]}

  - name: the first event after a restart pages
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a"}', values: '1x59'}
      - {series: 'holdfast_hold_losses_total{job="shop", instance="a"}', values: '1x19 stale _x19 1x19'}
      - {series: 'holdfast_deadlocks_total{job="shop", instance="a"}', values: '1x19 stale _x19 1x19'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 39m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastHoldLost", alertstate="firing"}[1d]))',
         eval_time: 40m, exp_samples: [{labels: '{}', value: 11}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 39m, exp_samples: [{labels: '{}', value: 10}]}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastDeadlock", alertstate="firing"}[1d]))',
         eval_time: 40m, exp_samples: [{labels: '{}', value: 11}]}

  - name: every call fails with timeout
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock"}', values: '0+600x10 6000x19'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", error_type="timeout"}', values: '_x11 600+600x19'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 11m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}

  - name: every call fails with unavailable
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock"}', values: '0+600x10 6000x19'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", error_type="unavailable"}', values: '_x11 600+600x19'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 11m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}

  - name: callers only try a busy lock, and a few calls time out
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", error_type="not_acquired"}', values: '0+600x30'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", error_type="timeout"}', values: '0+6x30'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", error_type="unavailable", holdfast_election="true"}', values: '0+600x30'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 30m, exp_samples: []}

  - name: calls time out behind a rate limiter, and later Redis hangs
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="limiter", error_type="timeout"}', values: '0+600x10 6000x19'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="limiter", error_type="unavailable"}', values: '_x11 600+600x19'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 14m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}

  - name: half of the multi locks time out, among their attempts and many re-entries
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="multi"}', values: '0+600x10'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="multi", error_type="timeout"}', values: '0+600x10'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="multi", holdfast_reentry="true"}', values: '0+6000x10'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="multi", holdfast_inner="true", error_type="not_acquired"}', values: '0+6000x10'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 4m, exp_samples: [{labels: '{}', value: 1}]}

  - name: a server of a quorum is down, and the calls succeed
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="quorum"}', values: '0+600x10'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", holdfast_inner="true"}', values: '0+1200x10'}
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", holdfast_inner="true", error_type="unavailable"}', values: '0+600x10'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 10m, exp_samples: []}

  - name: multi locks wait, and later re-entries too
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_active{job="shop", instance="a", holdfast_kind="multi"}', values: '15x20'}
      - {series: 'holdfast_wait_active{job="shop", instance="a", holdfast_kind="lock", holdfast_inner="true"}', values: '15x20'}
      - {series: 'holdfast_wait_active{job="shop", instance="a", holdfast_kind="lock", holdfast_reentry="true"}', values: '0x9 6x10'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastWaitersPileUp", alertstate="firing"}[1d]))',
         eval_time: 11m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastWaitersPileUp", alertstate="firing"}[1d]))',
         eval_time: 12m, exp_samples: [{labels: '{}', value: 1}]}

  - name: the only call times out
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_count{job="shop", instance="a", holdfast_kind="lock", error_type="timeout"}', values: '1x9 2x20'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastCallsFail", alertstate="firing"}[1d]))',
         eval_time: 30m, exp_samples: []}

  - name: one renewal fails, and later all do
    interval: 1m
    input_series:
      - {series: 'holdfast_renewal_failures_total{job="shop", instance="a"}', values: '1x9 2x9 3+1x10'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastRenewalsFail", alertstate="firing"}[1d]))',
         eval_time: 19m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastRenewalsFail", alertstate="firing"}[1d]))',
         eval_time: 23m, exp_samples: [{labels: '{}', value: 1}]}

  - name: calls pile up after many expected waits
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_active{job="shop", instance="a", holdfast_kind="lock"}', values: '20x9 21x10'}
      - {series: 'holdfast_wait_active{job="shop", instance="a", holdfast_kind="lock", holdfast_election="true"}', values: '50x20'}
      - {series: 'holdfast_wait_active{job="shop", instance="a", holdfast_kind="quota"}', values: '50x20'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastWaitersPileUp", alertstate="firing"}[1d]))',
         eval_time: 11m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastWaitersPileUp", alertstate="firing"}[1d]))',
         eval_time: 12m, exp_samples: [{labels: '{}', value: 1}]}

  - name: waits become slow after those of standbys were
    interval: 1m
    input_series:
      - {series: 'holdfast_wait_duration_seconds_bucket{job="shop", instance="a", holdfast_kind="lock", le="1"}', values: '0+100x20 2000x19'}
      - {series: 'holdfast_wait_duration_seconds_bucket{job="shop", instance="a", holdfast_kind="lock", le="5"}', values: '0+100x40'}
      - {series: 'holdfast_wait_duration_seconds_bucket{job="shop", instance="a", holdfast_kind="lock", le="+Inf"}', values: '0+100x40'}
      - {series: 'holdfast_wait_duration_seconds_bucket{job="shop", instance="a", holdfast_kind="lock", le="1", holdfast_election="true"}', values: '0x40'}
      - {series: 'holdfast_wait_duration_seconds_bucket{job="shop", instance="a", holdfast_kind="lock", le="5", holdfast_election="true"}', values: '0+100x40'}
      - {series: 'holdfast_wait_duration_seconds_bucket{job="shop", instance="a", holdfast_kind="lock", le="+Inf", holdfast_election="true"}', values: '0+100x40'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastSlowWaits", alertstate="firing"}[1d]))',
         eval_time: 30m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastSlowWaits", alertstate="firing"}[1d]))',
         eval_time: 31m, exp_samples: [{labels: '{}', value: 1}]}

  - name: a job is overdue for a moment, and later for long
    interval: 1m
    input_series:
      - {series: 'holdfast_job_overdue_seconds{job="shop", instance="a", lock="report"}', values: '0 60 0x7 60+60x10'}
      - {series: 'holdfast_job_overdue_seconds{job="shop", instance="a", lock="sync"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastJobOverdue", alertstate="firing"}[1d]))',
         eval_time: 14m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastJobOverdue", alertstate="firing"}[1d]))',
         eval_time: 15m, exp_samples: [{labels: '{lock="report"}', value: 1}]}

  - name: a retry succeeds, and later none does
    interval: 1m
    input_series:
      - {series: 'holdfast_job_failing_seconds{job="shop", instance="a", lock="report"}', values: '0 60 120 0x6 60+60x20'}
      - {series: 'holdfast_job_failing_seconds{job="shop", instance="a", lock="sync"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastJobFailing", alertstate="firing"}[1d]))',
         eval_time: 24m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastJobFailing", alertstate="firing"}[1d]))',
         eval_time: 25m, exp_samples: [{labels: '{lock="report"}', value: 1}]}

  - name: a deploy keeps both jobs, and the next removes one
    interval: 1m
    input_series:
      - {series: 'holdfast_job_overdue_seconds{job="shop", instance="a", lock="report"}', values: '0x9 stale'}
      - {series: 'holdfast_job_overdue_seconds{job="shop", instance="a", lock="sync"}', values: '0x9 stale'}
      - {series: 'holdfast_job_overdue_seconds{job="shop", instance="b", lock="report"}', values: '_x12 0x27 stale'}
      - {series: 'holdfast_job_overdue_seconds{job="shop", instance="b", lock="sync"}', values: '_x12 0x27 stale'}
      - {series: 'holdfast_job_overdue_seconds{job="shop", instance="c", lock="sync"}', values: '_x40 0x30'}
    promql_expr_test:
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastJobMissing", alertstate="firing"}[1d]))',
         eval_time: 54m, exp_samples: []}
      - {expr: 'sum by (lock) (count_over_time(ALERTS{alertname="HoldfastJobMissing", alertstate="firing"}[1d]))',
         eval_time: 55m, exp_samples: [{labels: '{lock="report"}', value: 1}]}
