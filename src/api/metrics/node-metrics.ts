/**
 * The metrics of a node, other than request metrics: disk space, Raft log writes, retention, packing, replication and
 * repairs. Metric names are a compatibility contract: `uncopied` means unreplicated, and `hand_over` means leadership
 * transfer. See rules A5, E3, F4 and G3 in docs/protocol.md.
 */
import { conflictSettings, leaderSettings, retentionSettings } from '../../common/safety-policy.ts';
import { spaceLevels } from '../../platform/disk-space.ts';
import { transferReasons } from '../../replication/transport/transport.ts';
import type { StatusOptions } from '../api-options.ts';

export const policyConflictMetric = 'quorate_policy_conflict';

export function registerNodeMetrics(options: StatusOptions): void {
  const { archive, clock, cluster, edgeTables, loopDelay, metrics } = options;
  metrics.registerAll({
    quorate_disk_free_bytes: [
      'Free space on the data disk in bytes, not counting the ballast file.',
      () => cluster.health.disk.freeBytes,
    ],
    quorate_disk_total_bytes: ['Total size of the data disk in bytes.', () => cluster.health.disk.totalBytes],
    quorate_disk_low_mark_bytes: [
      'Free space threshold in bytes, below which the node rejects exports.',
      () => cluster.health.disk.lowMarkBytes,
    ],
    quorate_disk_ballast_bytes: [
      'Size of the ballast file in bytes. The node deletes this file if the disk is too full for it to start.',
      () => cluster.health.disk.ballastBytes,
    ],
    quorate_disk_space_level: [
      'Disk space level: 0 is normal, 1 is low (exports are rejected), and 2 is nearly full (spans replicated from other nodes are also rejected).',
      () => spaceLevels.indexOf(cluster.health.disk.level),
    ],
  });
  metrics.registerLabeledGauge(
    'setting',
    policyConflictMetric,
    "1 if this node's flags weaken this setting of the cluster's safety policy, so that it rejects the affected requests. Run `quorate cluster status` for details.",
    () => {
      const weakened = new Set(cluster.policy?.listConflicts().map(({ setting }) => setting));
      return Object.fromEntries(conflictSettings.map((setting) => [setting, Number(weakened.has(setting))]));
    },
  );
  metrics.registerLabeledGauge(
    'setting',
    'quorate_policy_disagreement',
    '1 while the voters differ in this flag, which affects the whole cluster. Run `quorate cluster status` for details.',
    () => {
      const disputed = new Set(cluster.settings?.disagreements.map(({ setting }) => setting));
      const settings = [...retentionSettings, ...leaderSettings];
      return Object.fromEntries(settings.map((setting) => [setting, Number(disputed.has(setting))]));
    },
  );
  metrics.registerHistogram(
    'quorate_log_sync_duration_seconds',
    'Duration of synced log writes in seconds.',
    () => cluster.latencyHistograms?.syncs ?? null,
  );
  metrics.registerHistogram(
    'quorate_log_queue_duration_seconds',
    'Time that log writes spent queued behind the previous write, in seconds.',
    () => cluster.latencyHistograms?.queues ?? null,
  );
  // Unlike the histograms above, these cannot be aggregated across nodes.
  for (const percentile of ['50', '99'] as const) {
    metrics.registerGauge(
      `quorate_log_sync_p${percentile}_seconds`,
      `p${percentile} duration of synced log writes over the last 10 seconds, in seconds. 0 if there were no writes.`,
      () => (cluster.health.logWrites?.[`syncP${percentile}Ms`] ?? 0) / 1_000,
    );
    metrics.registerGauge(
      `quorate_log_queue_p${percentile}_seconds`,
      `p${percentile} queue time of log writes over the last 10 seconds, in seconds. 0 if there were no writes.`,
      () => (cluster.health.logWrites?.[`queueP${percentile}Ms`] ?? 0) / 1_000,
    );
  }
  metrics.registerHistogram(
    'quorate_commit_duration_seconds',
    'Time for a span block proposed by this node to be committed by a quorum and become readable on this node, in seconds.',
    () => cluster.latencyHistograms?.commits ?? null,
  );
  metrics.registerAll({
    quorate_log_writes_total: ['Total number of synced log writes.', () => cluster.health.logWriteCount],
    quorate_exports_queued: [
      'Number of exports waiting to be added to a log block.',
      () => cluster.health.queues.exports,
    ],
    quorate_blocks_in_flight: [
      'Number of span blocks proposed by this node that are not yet committed.',
      () => cluster.health.queues.blocks,
    ],
    quorate_log_staged_bytes: [
      'Bytes of log entries waiting to be written to disk.',
      () => cluster.health.queues.logBytes,
    ],
    quorate_uncopied_spans: [
      'Number of acknowledged spans stored only on this node. Always 0 in cp mode.',
      () => cluster.unreplicated.spans,
    ],
    quorate_uncopied_bytes: ['Bytes of acknowledged spans stored only on this node.', () => cluster.unreplicated.bytes],
    quorate_uncopied_seconds: [
      'Age of the oldest acknowledged span stored only on this node, in seconds. 0 if there is none.',
      () => cluster.unreplicated.ageMs / 1_000,
    ],
    quorate_retention_age_seconds: [
      'Configured --retention in seconds. 0 if spans do not expire by age.',
      () => (cluster.status.retention.ageMs ?? 0) / 1_000,
    ],
    quorate_retention_bytes: [
      'Configured --retention-bytes. 0 if spans do not expire by size.',
      () => cluster.status.retention.bytes ?? 0,
    ],
    quorate_log_trimmed_index: [
      'Index of the newest expired log entry. 0 if no entry has expired.',
      () => cluster.status.retention.trimmedTo,
    ],
    quorate_log_trimmed_timestamp_seconds: [
      'Unix time at which the newest expired log entry was written. 0 if no entry has expired.',
      () => (cluster.status.retention.trimmedToMs ?? 0) / 1_000,
    ],
    quorate_packs: ['Number of packs on this node.', () => cluster.packingStatus?.packCount ?? 0],
    quorate_packed_bytes: ['Size of the packs on this node in bytes.', () => cluster.packingStatus?.bytes ?? 0],
    quorate_run_index_pending_packs: [
      'Number of packs that are waiting for the index of their run. Queries are slower while it is high.',
      () => cluster.runIndexTotals.pendingPackCount,
    ],
    quorate_run_index_bytes: ['Size of the run indexes in bytes.', () => cluster.runIndexTotals.bytes],
    quorate_packed_entry_bytes: [
      'Size that the packed log entries had before they were packed, in bytes.',
      () => cluster.packingStatus?.entryBytes ?? 0,
    ],
    quorate_packing_pending_bytes: [
      'Estimated bytes of log entries that are older than --pack-after, but are not packed yet.',
      () => cluster.packingStatus?.pendingBytes ?? 0,
    ],
    quorate_packing_failed: [
      '1 if packing has stopped because a pack failed verification, or if its last attempt failed. Run `quorate cluster status` for details.',
      () => (cluster.packingStatus?.error == null ? 0 : 1),
    ],
    quorate_pack_reads_total: [
      'Total number of packs read from disk, by queries and by background work.',
      () => cluster.packReadCount,
    ],
    quorate_archive_lag_seconds: [
      'Time by which the next archive file is overdue, in seconds. 0 if no file is due. Reported only by the leader.',
      () => (archive.status?.lagMs ?? 0) / 1_000,
    ],
    quorate_archive_read_only: [
      '1 if the cluster cannot change its archive, because it has not taken it over or is behind it. Run `quorate archive` for details.',
      () => (archive.status?.awaitsTakeOver === true && archive.status.place !== null ? 1 : 0),
    ],
    quorate_archive_faulty_files: [
      'Number of archive files and filters that this node found to be corrupt, truncated, missing, unreadable or in cold storage. Run `quorate archive` to list them.',
      () => archive.status?.faultyFiles ?? 0,
    ],
    quorate_archive_index_bytes: [
      "Disk space of this node's index of archived traces, in bytes. --retention-bytes does not count it.",
      () => archive.indexBytes,
    ],
    quorate_archive_scrub_lag_seconds: [
      'Time since this node last checked the existence and size of all archive files, or since startup, in seconds. 0 without --archive, or if the scrub is disabled.',
      () => archive.integrity.scrubLagMs / 1_000,
    ],
    quorate_archive_versions_remain: [
      '1 if the bucket may still contain old versions of the archive files that this node most recently deleted. Run `quorate archive` for details.',
      () => (archive.status?.versionsWarning == null ? 0 : 1),
    ],
    quorate_clock_alarm: [
      '1 if the clock on this node is skewed or cannot be compared with those of the other voters, or if the log has timestamps in the future. Run `quorate cluster status` for details.',
      () => (cluster.status.clockAlarm === null ? 0 : 1),
    ],
  });
  metrics.registerLabeledGauge(
    'rule',
    'quorate_archive_rule_ineffective',
    '1 if a rule of --archive-rules cannot match, or matched no trace in the last archived day. The label is TENANT/NAME. Run `quorate archive` for details.',
    () => {
      const values: Record<string, number> = {};
      // An edited rule applies in both versions until the change is confirmed.
      for (const { tenant, name, warnings = [] } of archive.status?.queryRules ?? [])
        values[`${tenant}/${name}`] ||= Number(warnings.length > 0);
      return values;
    },
  );
  const createCollectorByMember = (read: (member: MemberStatus) => number | null) => () =>
    Object.fromEntries(cluster.status.members.map((member) => [member.id, read(member)]));
  metrics.registerLabeledGauge(
    'member',
    'quorate_member_match_index',
    'Index of the last log entry persisted by each member. Reported only by the leader.',
    createCollectorByMember((member) => member.matchIndex),
  );
  metrics.registerLabeledGauge(
    'member',
    'quorate_member_lag_seconds',
    'Time since each member last had all committed entries, in seconds. 0 if it is up to date. Reported only by the leader.',
    createCollectorByMember((member) => (member.lagMs === null ? null : member.lagMs / 1_000)),
  );
  metrics.registerLabeledGauge(
    'member',
    'quorate_member_learner',
    '1 if the member is a learner. A learner is promoted to voter automatically once it has caught up.',
    createCollectorByMember((member) => (member.learner ? 1 : 0)),
  );
  metrics.registerLabeledGauge(
    'why',
    'quorate_last_hand_over_timestamp_seconds',
    'Unix time of the last leadership transfer, by reason. 0 for all reasons other than that of the last transfer.',
    () => {
      const lastTransfer = cluster.status.lastHandOver;
      const transferredAtMs = lastTransfer === null ? 0 : clock.nowMs() - (clock.monotonicMs() - lastTransfer.atMs);
      return Object.fromEntries(
        transferReasons.map((reason) => [reason, lastTransfer?.why === reason ? transferredAtMs / 1_000 : 0]),
      );
    },
  );
  metrics.registerLabeledCounter(
    'path',
    'quorate_scanned_spans_total',
    'Total number of spans that queries have measured in `columns`, or have assembled `whole`, which is much slower. Cached results count toward neither.',
    () => cluster.scannedSpans,
  );
  metrics.registerLabeledCounter(
    'source',
    'quorate_edge_table_reads_total',
    'Total number of edge tables that the service map has read for an `hour` or a `window`, or has `joined` from spans, which is much slower.',
    () => edgeTables.readCounts,
  );
  metrics.registerAll({
    quorate_edge_tables_pending: [
      'Number of edge tables that remain to be built. The service map joins the spans of their windows on demand.',
      () => edgeTables.pendingCount,
    ],
  });
  const listJobs = () => [...cluster.jobStatuses, archive.indexUpdater.job.status, edgeTables.job.status];
  // Prometheus reserves the label `job` for the scrape target.
  metrics.registerLabeledCounter(
    'background_job',
    'quorate_background_job_failures_total',
    "Total number of failures of each background job. The node's log has the errors.",
    () => Object.fromEntries(listJobs().map(({ name, failureCount }) => [name, failureCount])),
  );
  metrics.registerLabeledGauge(
    'background_job',
    'quorate_background_job_last_success_timestamp_seconds',
    'Unix time at which each background job last ran without failing. 0 if it has not since startup. Most jobs run only when they have work.',
    () => Object.fromEntries(listJobs().map(({ name, lastSuccessMs }) => [name, (lastSuccessMs ?? 0) / 1_000])),
  );
  metrics.registerLabeledGauge(
    'operation',
    'quorate_stalled_seconds',
    'Time for which pending work has made no progress, in seconds: a disk `sync`, the `apply` of an entry, or a `receive` from or `send` to the leader. From 10 seconds, the node is not ready.',
    () => Object.fromEntries(Object.entries(cluster.stalledMsByKind).map(([kind, ms]) => [kind, ms / 1_000])),
  );
  metrics.registerAll({
    quorate_broken_links: [
      'Number of members to which this node cannot keep a connection. `quorate cluster status` shows the errors.',
      () => cluster.brokenLinks.filter(({ from }) => from === cluster.status.id).length,
    ],
    quorate_purge_stalled_seconds: [
      "Time since the purge of deleted traces from this node's disk last made progress, in seconds. 0 if there is nothing to purge.",
      () => cluster.purgeStalledMs / 1_000,
    ],
    quorate_event_loop_delay_p99_seconds: [
      'p99 event loop delay since the last scrape, in seconds.',
      () => loopDelay.takeP99Ms() / 1_000,
    ],
    quorate_term: ['Current Raft term.', () => cluster.status.replica?.term ?? 0],
    quorate_is_leader: [
      '1 if this node is the leader, 0 otherwise.',
      () => (cluster.status.replica?.role === 'leader' ? 1 : 0),
    ],
    quorate_commit_index: [
      'Raft commit index on this node: the last log entry known to be persisted by a quorum.',
      () => cluster.status.replica?.commit ?? 0,
    ],
    quorate_applied_index: [
      'Index of the last log entry applied on this node. Spans up to this entry are readable.',
      () => cluster.status.replica?.applied ?? 0,
    ],
    quorate_ready: [
      '1 if the node is ready to serve exports and lookups. If 0, run `quorate cluster status` for the reason.',
      () => (cluster.status.ready ? 1 : 0),
    ],
    quorate_recovering: [
      '1 while the node is recovering log entries lost from its disk. It cannot become leader until recovery completes.',
      () => (cluster.status.replica?.lostTail == null ? 0 : 1),
    ],
    quorate_log_entries_damaged: [
      'Number of corrupt log entries awaiting automatic repair from other nodes.',
      () => cluster.logRepairs.damaged,
    ],
    quorate_log_entries_repaired_total: [
      'Total number of corrupt log entries repaired from other nodes.',
      () => cluster.logRepairs.repaired,
    ],
    quorate_scrub_entries_total: [
      'Total number of log entries read by the scrub, the background check for corruption.',
      () => cluster.scrubStatus?.entries ?? 0,
    ],
    quorate_scrub_bytes_total: ['Total bytes of log entries read by the scrub.', () => cluster.scrubStatus?.bytes ?? 0],
    quorate_scrub_findings_total: [
      'Total number of corrupt log entries and unindexed blocks found by the scrub. Both are repaired automatically.',
      () => cluster.scrubStatus?.findings ?? 0,
    ],
    quorate_scrub_lag_seconds: [
      'Time since the start of the last complete scrub of the log, or since startup, in seconds. 0 if the scrub is disabled.',
      () => (cluster.scrubStatus?.lagMs ?? 0) / 1_000,
    ],
    quorate_scrub_missed_entries_total: [
      'Total number of log entries that expired without being checked, because the scrub was too slow.',
      () => cluster.scrubStatus?.missedEntries ?? 0,
    ],
    quorate_scrub_last_pass_timestamp_seconds: [
      'Unix time at which the scrub last completed a pass over the log. 0 if no pass has completed since startup.',
      () => (cluster.scrubStatus?.lastPassMs ?? 0) / 1_000,
    ],
  });
}

type MemberStatus = StatusOptions['cluster']['status']['members'][number];
