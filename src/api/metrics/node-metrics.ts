/**
 * The metrics of a node, other than request metrics: disk space, log writes, retention, replication and repairs (rules
 * A5, E3, F4 and G3 in docs/protocol.md).
 */
import { spaceLevels } from '../../platform/disk-space.ts';
import { transferReasons } from '../../replication/transport/transport.ts';
import type { StatusOptions } from '../api-options.ts';

export function registerNodeMetrics({ archive, clock, cluster, loopDelay, metrics }: StatusOptions): void {
  metrics.registerAll({
    quorate_disk_free_bytes: [
      'Free bytes on the disk that holds --data, without the ballast file.',
      () => cluster.health.disk.freeBytes,
    ],
    quorate_disk_total_bytes: ['Size in bytes of the disk that holds --data.', () => cluster.health.disk.totalBytes],
    quorate_disk_low_mark_bytes: [
      'The node refuses exports while fewer bytes than this are free on its disk.',
      () => cluster.health.disk.lowMarkBytes,
    ],
    quorate_disk_ballast_bytes: [
      'Size in bytes of the ballast, a file that the node deletes when its disk is too full to start.',
      () => cluster.health.disk.ballastBytes,
    ],
    quorate_disk_space_level: [
      '0: enough disk space. 1: low, the node refuses exports. 2: nearly full, the node also stores no spans from other nodes. Free disk space at 1 or 2.',
      () => spaceLevels.indexOf(cluster.health.disk.level),
    ],
  });
  metrics.registerHistogram(
    'quorate_log_sync_duration_seconds',
    'Seconds that each synced write of the log to disk took.',
    () => cluster.latencyHistograms?.syncs ?? null,
  );
  metrics.registerHistogram(
    'quorate_log_queue_duration_seconds',
    'Seconds that each write of the log waited for the write before it.',
    () => cluster.latencyHistograms?.queues ?? null,
  );
  // Kept for dashboards built for Quorate 0.2. Unlike the histograms above, these cannot be aggregated across nodes.
  for (const percentile of ['50', '99'] as const) {
    metrics.registerGauge(
      `quorate_log_sync_p${percentile}_seconds`,
      `Seconds that a synced write of the log took, percentile ${percentile} of the last ten seconds; 0 when nothing was written.`,
      () => (cluster.health.logWrites?.[`syncP${percentile}Ms`] ?? 0) / 1_000,
    );
    metrics.registerGauge(
      `quorate_log_queue_p${percentile}_seconds`,
      `Seconds that a write of the log waited for the write before it, percentile ${percentile} of the last ten seconds; 0 when nothing was written.`,
      () => (cluster.health.logWrites?.[`queueP${percentile}Ms`] ?? 0) / 1_000,
    );
  }
  metrics.registerHistogram(
    'quorate_commit_duration_seconds',
    'Seconds until each block of spans that this node built was on the disks of a majority, and could be looked up here.',
    () => cluster.latencyHistograms?.commits ?? null,
  );
  metrics.registerAll({
    quorate_log_writes_total: [
      'Synced writes of the log to disk since the node started.',
      () => cluster.health.logWriteCount,
    ],
    quorate_exports_queued: [
      'Exports received that are not yet packed into a block of the log.',
      () => cluster.health.queues.exports,
    ],
    quorate_blocks_in_flight: [
      'Blocks of spans that this node sent to the log and that are not yet committed.',
      () => cluster.health.queues.blocks,
    ],
    quorate_log_staged_bytes: [
      'Bytes of log entries that wait to be written to the disk of this node.',
      () => cluster.health.queues.logBytes,
    ],
    quorate_uncopied_spans: [
      'Acknowledged spans that are on the disk of this node alone. 0 in mode cp.',
      () => cluster.unreplicated.spans,
    ],
    quorate_uncopied_bytes: [
      'Bytes of acknowledged spans that are on the disk of this node alone.',
      () => cluster.unreplicated.bytes,
    ],
    quorate_uncopied_seconds: [
      'Age in seconds of the oldest acknowledged span that is on the disk of this node alone; 0: there is none.',
      () => cluster.unreplicated.ageMs / 1_000,
    ],
    quorate_retention_age_seconds: [
      '--retention of this node, in seconds; 0: spans do not expire by age.',
      () => (cluster.status.retention.ageMs ?? 0) / 1_000,
    ],
    quorate_retention_bytes: [
      '--retention-bytes of this node; 0: spans do not expire by size.',
      () => cluster.status.retention.bytes ?? 0,
    ],
    quorate_log_trimmed_index: [
      'Index of the newest log entry that has expired; 0: none has.',
      () => cluster.status.retention.trimmedTo,
    ],
    quorate_log_trimmed_timestamp_seconds: [
      'Unix time, in seconds, at which the newest expired log entry was written; 0: none has expired.',
      () => (cluster.status.retention.trimmedToMs ?? 0) / 1_000,
    ],
    quorate_archive_lag_seconds: [
      'Seconds for which the oldest file that is due has not been archived; 0: none is due. Only the leader reports it.',
      () => (archive.status?.lagMs ?? 0) / 1_000,
    ],
    quorate_archive_faulty_files: [
      'Archive files and filters that this node has found corrupt, truncated, missing, unreadable or in cold storage. `quorate archive` names them.',
      () => archive.status?.faultyFiles ?? 0,
    ],
    quorate_archive_versions_remain: [
      '1 if old versions of the archive files that this node deleted last may remain in the bucket. `quorate archive` explains why.',
      () => (archive.status?.versionsWarning == null ? 0 : 1),
    ],
    quorate_clock_alarm: [
      '1 while the clock of this node is wrong or cannot be compared with the other voters; `quorate cluster status` says what to do.',
      () => (cluster.status.clockAlarm === null ? 0 : 1),
    ],
  });
  const createCollectorByMember = (read: (member: MemberStatus) => number | null) => () =>
    Object.fromEntries(cluster.status.members.map((member) => [member.id, read(member)]));
  metrics.registerLabeledGauge(
    'member',
    'quorate_member_match_index',
    'Index of the last log entry that each member has on disk. Only the leader reports it.',
    createCollectorByMember((member) => member.matchIndex),
  );
  metrics.registerLabeledGauge(
    'member',
    'quorate_member_lag_seconds',
    'Seconds since each member last had every committed entry; 0: it has them now. Only the leader reports it.',
    createCollectorByMember((member) => (member.lagMs === null ? null : member.lagMs / 1_000)),
  );
  metrics.registerLabeledGauge(
    'member',
    'quorate_member_learner',
    '1 for a learner: a new member that becomes a voter by itself once it has caught up.',
    createCollectorByMember((member) => (member.learner ? 1 : 0)),
  );
  metrics.registerLabeledGauge(
    'why',
    'quorate_last_hand_over_timestamp_seconds',
    'Unix time, in seconds, at which a leader last handed over to another node, by reason; 0: the last one had another reason.',
    () => {
      const lastTransfer = cluster.status.lastHandOver;
      const transferredAtMs = lastTransfer === null ? 0 : clock.nowMs() - (clock.monotonicMs() - lastTransfer.atMs);
      return Object.fromEntries(
        transferReasons.map((reason) => [reason, lastTransfer?.why === reason ? transferredAtMs / 1_000 : 0]),
      );
    },
  );
  metrics.registerAll({
    quorate_event_loop_delay_p99_seconds: [
      'Seconds by which the event loop of the node was late, 99th percentile since the last scrape.',
      () => loopDelay.takeP99Ms() / 1_000,
    ],
    quorate_term: ['Raft term of this node. It grows with every election.', () => cluster.status.replica?.term ?? 0],
    quorate_is_leader: [
      '1 on the leader, 0 on every other node.',
      () => (cluster.status.replica?.role === 'leader' ? 1 : 0),
    ],
    quorate_commit_index: [
      'Index of the last log entry that this node knows to be committed, that is, on the disks of a majority of the voters.',
      () => cluster.status.replica?.commit ?? 0,
    ],
    quorate_applied_index: [
      'Index of the last log entry whose spans can be looked up on this node.',
      () => cluster.status.replica?.applied ?? 0,
    ],
    quorate_ready: [
      '1 while the node can take exports and answer lookups; 0: `quorate cluster status` says what it waits for.',
      () => (cluster.status.ready ? 1 : 0),
    ],
    quorate_recovering: [
      '1 while the node gets back log entries that its disk lost. It cannot become the leader until it has them.',
      () => (cluster.status.replica?.lostTail == null ? 0 : 1),
    ],
    quorate_log_entries_damaged: [
      'Damaged log entries that this node has found and not yet repaired. It repairs them from the other nodes by itself.',
      () => cluster.logRepairs.damaged,
    ],
    quorate_log_entries_repaired_total: [
      'Damaged log entries that this node has repaired from another node.',
      () => cluster.logRepairs.repaired,
    ],
    quorate_scrub_entries_total: [
      'Log entries that the scrub has read. The scrub reads the log in the background to find damage.',
      () => cluster.scrubStatus?.entries ?? 0,
    ],
    quorate_scrub_bytes_total: ['Bytes of log entries that the scrub has read.', () => cluster.scrubStatus?.bytes ?? 0],
    quorate_scrub_findings_total: [
      'Faults that the scrub has found: damaged log entries, and blocks missing from the index. The node repairs both by itself.',
      () => cluster.scrubStatus?.findings ?? 0,
    ],
    quorate_scrub_last_pass_timestamp_seconds: [
      'Unix time, in seconds, at which the scrub last reached the end of the log; 0: not yet since the node started.',
      () => (cluster.scrubStatus?.lastPassMs ?? 0) / 1_000,
    ],
  });
}

type MemberStatus = StatusOptions['cluster']['status']['members'][number];
