# Prometheus alert rules. The targets of one job (within one namespace, if that label exists) are
# treated as one cluster. If it is sharded, the nodes add the label "shard" to their metrics, and a
# summary calls a shard JOB/SHARD. "critical" means that requests are failing or data is at risk,
# and "warning" that the cluster is serving but needs attention.
#
# mayfly_health_condition holds the conditions that "mayfly status" shows.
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
            The process has exited, its machine is unreachable, or the scrape password is wrong.
            Restart the node with the same command; it copies the data from its peers.

      - alert: MayflyClusterDown
        expr: >-
          max by (namespace, job) (up) == 0 and on (namespace, job) last_over_time(mayfly_term[1d])
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped"
          description: >-
            Do not restart any node that is still running, since it may hold the last copy of the
            data. If all processes have exited, the data is lost; restore from a backup.

      - alert: MayflyShardDown
        # "up" has no shard label, so it comes from what the target reported last.
        expr: >-
          max by (namespace, job, shard) (0 * last_over_time(mayfly_term{shard!=""}[1d])
          + on (namespace, job, instance) group_left () up) == 0
          and on (namespace, job) up == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }}/{{ $labels.shard }} can be scraped"
          description: >-
            Do not restart any of its nodes that is still running. If all have exited, the shard's
            data is lost. Start them again, with its backup or empty, and it takes its slots back.

      - alert: MayflyTargetsMissing
        # A target that leaves service discovery has no "up" series at all.
        expr: >-
          count by (namespace, job) (last_over_time(mayfly_term[1d])) unless on (namespace, job) up
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "All nodes of {{ $labels.job }} have vanished from service discovery"
          description: >-
            The nodes were deleted, or the scrape configuration no longer finds them. If the cluster
            was removed on purpose, silence this alert; it ends after a day.

      - alert: MayflyClusterRecreated
        # Compares across instances, because new pods have new addresses.
        expr: >-
          max by (namespace, job, shard)
          (mayfly_cluster_created_timestamp_seconds and mayfly_cluster_age_seconds < 3600)
          > min by (namespace, job, shard)
          (min_over_time((mayfly_cluster_created_timestamp_seconds > 0)[1d:1m]))
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} was created again"
          description: >-
            All nodes were lost, and with them every write since the last backup. "mayfly status"
            shows whether the new cluster has loaded one. This alert ends after an hour.

      - alert: MayflyBackupStale
        # Without any backup, the age of the cluster counts.
        expr: >-
          min by (namespace, job, shard)
          ((mayfly_backup_age_seconds >= 0 or mayfly_cluster_age_seconds)
          > 2 * (mayfly_backup_interval_seconds > 0))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} has no recent backup"
          description: >-
            Check that "mayfly backup --every" is running, and read its log; its disk may be full.
            If the schedule was ended on purpose, "mayfly status" shows how to clear this alert.

      - alert: MayflyBackupFailing
        expr: mayfly_health_condition{condition="backup_failing"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups of {{ $labels.instance }} are failing"
          description: >-
            "mayfly status" and the log of "mayfly backup" give the reason.

      - alert: MayflyBackupMissing
        expr: mayfly_health_condition{condition="backup_missing"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has data and --load, but no backup"
          description: >-
            Start "mayfly backup --every". If it is running, check its address and login.

      - alert: MayflySnapshotSkipped
        expr: mayfly_health_condition{condition="snapshot_skipped"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no memory for its periodic snapshot"
          description: >-
            Raise its memory limit, lower maxmemory, or set raft.snapshot-interval to 0.

      - alert: MayflyRestoreDoubtful
        expr: mayfly_health_condition{condition="restore_doubtful"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may have loaded old or incomplete data"
          description: >-
            "mayfly status" gives the reason, and the command that clears this alert.

      - alert: MayflyNoLeader
        expr: max by (namespace, job, shard) (mayfly_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} has no leader"
          description: >-
            No requests are being served. An election needs a majority of the voters to reach each
            other on their cluster ports. "mayfly status" shows which are missing.

      - alert: MayflyQuorumLost
        expr: mayfly_quorum_lost == 1 unless on (namespace, job, shard) mayfly_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost its quorum"
          description: >-
            Do not restart this node: it holds the data. Fix the network or, if the other voters are
            gone for good, run the RAFT.CLUSTER FORCE-RECOVER command that "mayfly status" shows.

      - alert: MayflyVoterGone
        expr: max by (namespace, job, shard) (mayfly_voters_gone and mayfly_is_leader == 1) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The leader of {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} cannot reach
            {{ $value }} of its voters
          description: >-
            The cluster is serving, but tolerates fewer failures. Do not restart any other node.
            Restart the missing one. "mayfly status" names it, and shows how to remove it for good.

      - alert: MayflyNodeNotServing
        expr: mayfly_serves == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but not serving requests"
          description: >-
            The node is joining, is partitioned, or has been removed. Its /readyz gives the reason.

      - alert: MayflyNodeStuck
        expr: redis_up == 0 and mayfly_term
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "An event loop of {{ $labels.instance }} is not responding"
          description: >-
            A command is running for a very long time, or the machine is out of CPU. Check SLOWLOG
            once the node responds again.

      - alert: MayflyLeaderFlapping
        expr: max by (namespace, job, shard) (increase(mayfly_leader_changes_total[15m])) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} keeps changing its leader
          description: >-
            Each leader change pauses all clients. Look for CPU throttling and packet loss, or raise
            raft.election-timeout.

      - alert: MayflyMemberBehind
        expr: mayfly_commit_lag_entries > 10000 and mayfly_link_up == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} is {{ $value }} committed entries behind"
          description: >-
            Its clients are delayed, and it may need a snapshot. Check its CPU and its network path
            to the leader.

      - alert: MayflyMemberSlow
        expr: mayfly_health_condition{condition="member_slow"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a slow member"
          description: >-
            The cluster does not wait for it, and so has less redundancy. 'mayfly status' names the
            member and the resource that it lacks.

      - alert: MayflySlowCommits
        expr: histogram_quantile(0.99, rate(mayfly_commit_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes at {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: >-
            The p99 commit latency is above 100 ms. If the apply duration is also high, SLOWLOG
            shows the slow commands. Otherwise, check the network and the CPUs.

      - alert: MayflyPathBroken
        expr: mayfly_link_relayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches {{ $labels.name }} only through a third node"
          description: >-
            Requests are being served, but snapshots cannot be relayed. Fix the network path between
            the two cluster ports.

      - alert: MayflyMemoryHigh
        expr: redis_memory_used_rss_bytes / mayfly_memory_limit_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory"
          description: >-
            Near its limit, the node will evict more keys or refuse writes. Delete keys, lower
            maxmemory, or do a rolling restart with more memory.

      - alert: MayflyOutOfMemory
        expr: mayfly_memory_refusing_writes == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is out of memory and refusing writes"
          description: >-
            Reads and deletes still work. Delete keys, raise maxmemory, choose a maxmemory-policy
            that evicts, or do a rolling restart with more memory.

      - alert: MayflyMaxmemoryNear
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="maxmemory_near"}) == 1
          unless on (namespace, job, shard)
          mayfly_db_unevictable_bytes / (mayfly_db_limit_bytes > 0) > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            Keys that cannot be evicted fill over 90% of
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }}
          description: >-
            Writes will be refused at the limit. "mayfly status --keys" shows the keys. Delete them,
            raise the limit, or choose a maxmemory-policy that covers them.

      - alert: MayflyDatabaseLimitNear
        expr: >-
          mayfly_db_unevictable_bytes / (mayfly_db_limit_bytes > 0) > 0.9
          and on (job, instance) mayfly_is_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }}: {{ $labels.db }} is at
            {{ $value | humanizePercentage }} of its limit
          description: >-
            These keys are never evicted, so writes will be refused at the limit. Delete keys, or
            raise maxmemory-databases.

      - alert: MayflyCacheShrunk
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="cache_shrunk"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            One voter limits the cache of {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }}
          description: >-
            Keys are evicted earlier than planned. "mayfly status" names the voter, the cause and
            the memory that it needs.

      - alert: MayflyClientsPaused
        expr: mayfly_health_condition{condition="clients_paused"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "CLIENT PAUSE is holding back the clients of {{ $labels.instance }}"
          description: >-
            Their requests wait until its timeout. "mayfly status" shows the command that ends it.

      - alert: MayflyDataDiffers
        expr: max by (namespace, job, shard) (max_over_time(mayfly_data_differs[15m])) == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The data diverged between members of
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }}
          description: >-
            A member that differs from the majority restarts itself and reloads the data. The logs
            name it. Check its machine for faulty RAM.

      - alert: MayflyClockOff
        expr: abs(mayfly_clock_offset_seconds) > 1 unless mayfly_lag_seconds > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off the cluster clock"
          description: >-
            The cluster clock follows a majority of the voters, so this machine's clock is probably
            wrong. Check time synchronization on all machines.

      - alert: MayflyUpgradeUnfinished
        expr: max by (namespace, job, shard) (mayfly_level_max - mayfly_level) > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: >-
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} is running below the level
            of its newest binary
          description: >-
            New commands remain disabled. raft_level_held_by in INFO names the node that is older, is
            unreachable, or has "raft.upgrade hold".

      - alert: MayflyCertificateExpires
        expr: mayfly_health_condition{condition="certificate_expires"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon"
          description: >-
            Once it expires, new TLS connections will fail. "mayfly status" names the file. Renew
            the certificate, and send the node SIGHUP.

      - alert: MayflyCertificateExpired
        expr: mayfly_health_condition{condition="certificate_expired"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} has expired"
          description: >-
            New TLS connections fail. Do not restart any node, since it could not rejoin. Renew the
            certificate, and send the node SIGHUP.

      - alert: MayflyClusterAuthOptional
        expr: mayfly_health_condition{condition="cluster_auth_optional"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} accepts unauthenticated peers"
          description: >-
            "cluster-auth optional" is meant for the duration of a rollout. Once all nodes have the
            secret or tls-cluster, set "cluster-auth required" on each.

      - alert: MayflyBootstrapsAlone
        expr: mayfly_health_condition{condition="bootstraps_alone"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can bootstrap a second cluster after a restart"
          description: >-
            It has --init, --init-now or a peer list of only itself. Before its next start, replace
            that option with a --peers list of all voters, or with --join.

      - alert: MayflyTooFewVoters
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="too_few_voters"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} has fewer voters than its
            peer list names
          description: >-
            The cluster tolerates fewer failures than planned. Start the missing nodes or, if they
            were removed on purpose, take them out of every node's peer list.

      - alert: MayflyDataUndecided
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="data_undecided"}) == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The voters of {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} hold different
            data, with no majority
          description: >-
            Replies depend on the node, and the cluster cannot repair itself. Stop any rollout. Back
            up each voter, make the one with the right data the leader, and restart the others one
            at a time.

      - alert: MayflyImportFailed
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="import_failed"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: >-
            The import into {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} has failed
          description: >-
            The data is incomplete and, with replica-read-only, writes are refused. "mayfly status"
            shows the cause. Remove it and send REPLICAOF again, or send REPLICAOF NO ONE.

      - alert: MayflyImportDisconnected
        expr: >-
          max by (namespace, job, shard)
          (mayfly_health_condition{condition="import_disconnected"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} is not connected to the
            source of its import
          description: >-
            The data is falling behind and, with replica-read-only, writes are refused. "mayfly
            status" shows the cause. To end the import, send REPLICAOF NO ONE.

      - alert: MayflyImportFenced
        expr: >-
          max by (namespace, job, shard)
          (mayfly_health_condition{condition="import_fenced"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cut-over to {{ $labels.job }} is unfinished, and its source refuses writes
          description: >-
            Unless it is still running, run "mayfly import" again: with --cut-over to finish it, or
            without to lift the fence. "mayfly status" names the source.

      - alert: MayflyImportPartial
        expr: >-
          max by (namespace, job, shard)
          (mayfly_health_condition{condition="import_partial"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The import into {{ $labels.job }} follows only one shard of its source
          description: >-
            The keys of the other shards are missing. Send REPLICAOF NO ONE, and copy all of them
            with "mayfly import".

      - alert: MayflyWritesPaused
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="writes_paused"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} has paused writes after a
            crash
          description: >-
            Only one voter holds the data. Restart the other nodes, or run RAFT.QUARANTINE RESUME to
            accept writes without them.

      - alert: MayflyRequestQuarantined
        expr: >-
          max by (namespace, job, shard)
          (mayfly_health_condition{condition="request_quarantined"}) == 1
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.job }}{{ with $labels.shard }}/{{ . }}{{ end }} has quarantined a request
            that crashed nodes
          description: >-
            RAFT.QUARANTINE LIST shows it. Report the crash and fix its cause, then run
            RAFT.QUARANTINE CLEAR.

      - alert: MayflyClientsRefused
        expr: mayfly_health_condition{condition="clients_refused"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is refusing new clients"
          description: >-
            It has reached maxclients, or is out of memory for clients or of file descriptors.
            "mayfly status" shows which.

      - alert: MayflySettingConflict
        expr: mayfly_health_condition{condition="setting_conflict"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "An option of {{ $labels.instance }} disagrees with a cluster-wide setting"
          description: >-
            The option has no effect, but would apply after a total loss. "mayfly status" shows
            both values.

      - alert: MayflySlotsUnowned
        expr: max by (namespace, job) (mayfly_health_condition{condition="slots_unowned"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some hash slots of {{ $labels.job }} have no owner"
          description: >-
            Requests for their keys fail. "mayfly status" lists them. Start a shard whose
            initial-shards or shard-slots covers them.

      - alert: MayflyShardUnreachable
        expr: max by (namespace, job) (mayfly_health_condition{condition="shard_unreachable"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A shard of {{ $labels.job }} is unreachable for another"
          description: >-
            Requests for its slots fail, and no shard can join. "mayfly status" names it. Check its
            nodes, and the network between the client ports of the shards.

      - alert: MayflyShardJoining
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="shard_joining"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}/{{ $labels.shard }} has not joined the other shards"
          description: >-
            It serves no keys until every other shard has answered. "mayfly status" shows for which
            it is waiting, and why.

      - alert: MayflyShardSuperseded
        expr: mayfly_health_condition{condition="shard_superseded"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Another cluster has taken over the shard of {{ $labels.instance }}"
          description: >-
            The node serves no keys, but still holds the old data. Back that up if you need it, then
            stop all nodes of the old shard.

      - alert: MayflySlotsDisputed
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="slots_disputed"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "Another shard claims slots of {{ $labels.job }}/{{ $labels.shard }}"
          description: >-
            One of the two has stopped serving them, but both may have accepted writes.
            "mayfly status" shows which, and how to reunite the cluster.

      - alert: MayflyRestoreIncomplete
        expr: mayfly_health_condition{condition="restore_incomplete"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Keys of the backup that {{ $labels.instance }} has loaded are missing"
          description: >-
            Their slots belong to a shard that has not loaded the same file. Keep the backup.
            "mayfly status" names that shard.

      - alert: MayflyDatabasesClosed
        expr: >-
          max by (namespace, job, shard)
          (mayfly_health_condition{condition="databases_closed"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}/{{ $labels.shard }} does not serve some databases"
          description: >-
            Another shard has not confirmed a change of plain-clients or spread-databases.
            "mayfly status" names that shard.

      - alert: MayflyMigrationStuck
        expr: >-
          max by (namespace, job, shard) (mayfly_health_condition{condition="migration_stuck"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "A handover of slots from or to {{ $labels.job }}/{{ $labels.shard }} is stuck"
          description: >-
            Requests for these slots may fail. The handover ends by itself once both shards have a
            leader and can reach each other.

      - alert: MayflyMigrationFailed
        expr: >-
          max by (namespace, job, shard)
          (mayfly_health_condition{condition="migration_failed"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A migration from {{ $labels.job }}/{{ $labels.shard }} has failed"
          description: >-
            "mayfly status" shows the cause. Remove it, and run the "mayfly shard" command again.

      - alert: MayflyShardsDiffer
        expr: max by (namespace, job) (mayfly_health_condition{condition="shards_differ"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The shards of {{ $labels.job }} have different users, functions or settings"
          description: >-
            "mayfly status" shows which. ACL SETUSER, FUNCTION LOAD and CONFIG SET change only one
            shard, so use "mayfly shard apply".

      - alert: MayflyShardOptionWrong
        expr: mayfly_health_condition{condition="shard_option_wrong"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The sharding options or login of {{ $labels.instance }} do not fit its cluster"
          description: >-
            If all nodes of the cluster are lost, they may not come back as what they are now. A
            rejected login cuts the links between shards. "mayfly status" shows what to change.
