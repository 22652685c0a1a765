# Alert rules for Prometheus. The scrape job's name must contain "headwater".
groups:
  - name: headwater
    rules:
      - alert: HeadwaterNodeDown
        expr: up{job=~".*headwater.*"} == 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer. See `headwater cluster status` on another node."
      - alert: HeadwaterNoLeader
        expr: headwater_cluster_has_leader == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of the origins, so new publishers and bids are refused."
      - alert: HeadwaterNodeFull
        expr: min_over_time(headwater_load_ratio[2m]) > 0.9
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is nearly full. `headwater_resource_load_ratio` shows of what; add relays."
      - alert: HeadwaterPublisherFrozen
        # The node disconnects a silent publisher after some seconds, so one scrape is enough.
        expr: max by (stream) (max_over_time(headwater_publisher_problem{kind="frozen"}[1m])) == 1
        labels: { severity: critical }
        annotations:
          summary: "The publisher of {{ $labels.stream }} sends nothing."
      - alert: HeadwaterPublisherUnhealthy
        expr: max by (stream, kind) (headwater_publisher_problem{kind!~"frozen|encoder"}) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The publisher of {{ $labels.stream }} has a problem ({{ $labels.kind }}). The node's log has the remedy."
      - alert: HeadwaterViewersRebuffering
        expr: >-
          sum by (stream, region) (rate(headwater_quality_rebuffering_seconds_total[3m]))
          / sum by (stream, region) (rate(headwater_quality_watching_seconds_total[3m])) > 0.05
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Viewers of {{ $labels.stream }} in {{ $labels.region }} stall {{ $value | humanizePercentage }} of the time."
      - alert: HeadwaterNoCertificate
        expr: headwater_tls_names_without_certificate > 0 or headwater_tls_certificate_expiry_seconds < time()
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot serve HTTPS for all of its names. `headwater cluster status` there says why."
      - alert: HeadwaterCertificateExpiring
        # A certificate that lasts only days is always within the 14, so a quarter of its life counts.
        expr: >-
          headwater_tls_certificate_expiry_seconds - time() < 14 * 86400
          unless headwater_tls_certificate_expiry_seconds - time() > headwater_tls_certificate_lifetime_seconds / 4
          or headwater_cluster_certificate_remaining_seconds < 14 * 86400
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
