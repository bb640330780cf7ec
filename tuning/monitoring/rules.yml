# Alert rules for Prometheus. They take the targets of one job, in one namespace if there is such a
# label, for one cluster. "critical": requests fail or data is in doubt. "warning": the cluster
# serves, and needs attention.
groups:
  - name: mayfly
    rules:
      - alert: MayflyNodeDown
        expr: up == 0 and on (namespace, job) last_over_time(mayfly_term[1d])
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: >-
            The process has ended, its machine is cut off, or the password of the scrape is wrong.
            Start the node with the same line as before. It gets the data from the others.

      - alert: MayflyClusterDown
        expr: >-
          max by (namespace, job) (up) == 0 and on (namespace, job) last_over_time(mayfly_term[1d])
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped"
          description: >-
            Restart nothing that still runs, since it may hold the last copy. If all processes have
            ended, the data has ended with them: begin with a backup.

      - alert: MayflyNoLeader
        expr: max by (namespace, job) (mayfly_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: >-
            No request is served. An election needs a majority of the voters, and paths between
            their cluster ports. "mayfly status" shows who is missing.

      - alert: MayflyQuorumLost
        expr: mayfly_quorum_lost == 1 unless on (namespace, job) mayfly_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost the majority"
          description: >-
            Do not restart this node: it holds the data. Mend the network. If the other voters have
            ended for good, go on with RAFT.CLUSTER FORCE-RECOVER, as "mayfly status" says.

      - alert: MayflyVoterGone
        expr: max by (namespace, job) (mayfly_voters_gone and mayfly_is_leader == 1) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} misses {{ $value }} of its voters"
          description: >-
            The cluster serves, but survives fewer failures. Restart no other node. Start the
            missing one again, or take it away with RAFT.NODE REMOVE. "mayfly status" names it.

      - alert: MayflyNodeNotServing
        expr: mayfly_serves == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs and serves no request"
          description: >-
            The node is joining, cut off or removed. Its /readyz gives the reason.

      - alert: MayflyNodeStuck
        expr: redis_up == 0 and mayfly_term
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A core of {{ $labels.instance }} does not answer"
          description: >-
            A command runs for very long, or the machine has no CPU time left. Look at SLOWLOG when
            the node answers again.

      - alert: MayflyLeaderFlapping
        expr: max by (namespace, job) (increase(mayfly_leader_changes_total[15m])) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps changing its leader"
          description: >-
            Each change is a pause for all clients. Look for throttled CPUs and lost packets, or
            raise raft.election-timeout.

      - alert: MayflyMemberBehind
        expr: mayfly_commit_lag_entries > 10000 and mayfly_link_up == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} lacks {{ $value }} committed entries"
          description: >-
            Its clients wait, and it may need a snapshot. Check its CPU and its path to the leader.

      - alert: MayflySlowCommits
        expr: histogram_quantile(0.99, rate(mayfly_commit_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes at {{ $labels.instance }} wait {{ $value | humanizeDuration }}"
          description: >-
            One batch in a hundred waits longer than 100 ms. If the time of apply is high too,
            SLOWLOG names the commands. Otherwise check the network and the CPUs.

      - alert: MayflyPathBroken
        expr: mayfly_link_relayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches {{ $labels.name }} only through a third node"
          description: >-
            Requests are served, but snapshots take no detour. Mend the path between the two cluster
            ports.

      - alert: MayflyMemoryHigh
        expr: redis_memory_used_bytes / mayfly_memory_limit_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory"
          description: >-
            Near the limit it refuses writes. Delete keys, set maxmemory, or restart node by node
            with more memory.

      - alert: MayflyOutOfMemory
        expr: mayfly_memory_short == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no memory left, and refuses writes"
          description: >-
            Reads and deletions still work. Delete keys, or restart node by node with more memory.

      - alert: MayflyMaxmemoryNear
        expr: >-
          redis_memory_used_dataset_bytes / (redis_memory_max_bytes > 0) > 0.9 and mayfly_is_leader
          == 1 and on (job, instance) redis_instance_info{maxmemory_policy="noeviction"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has filled {{ $value | humanizePercentage }} of maxmemory"
          description: >-
            Nothing is evicted, so writes are refused at the limit. Raise maxmemory, delete keys, or
            choose another maxmemory-policy.

      - alert: MayflyDataDiffers
        expr: max by (namespace, job) (max_over_time(mayfly_data_differs[15m])) == 1
        labels: {severity: critical}
        annotations:
          summary: "Members of {{ $labels.job }} have held different data"
          description: >-
            A member that differs from the majority starts again by itself. The logs name it. Check
            the memory of its machine.

      - alert: MayflyClockOff
        expr: abs(mayfly_clock_offset_seconds) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off the cluster's"
          description: >-
            Keys and locks end by the cluster's clock, so EXPIREAT may act early or late. Check the
            time service of the machines.

      - alert: MayflyUpgradeUnfinished
        expr: max by (namespace, job) (mayfly_level_max - mayfly_level) > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} runs below the level of its newest program"
          description: >-
            New commands stay off. raft_level_held_by in INFO names the older node, or the one with
            "raft.upgrade hold".

      - alert: MayflyCertificateExpires
        expr: mayfly_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}
          description: >-
            After that, new TLS connections to this node fail. Replace the certificate.
