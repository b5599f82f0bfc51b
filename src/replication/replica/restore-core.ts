/**
 * Rebuilds the Raft core from the log and the hard state at startup. If the log no longer reaches the durable tail in
 * the hard state, the core starts in recovery, and only applied entries count as committed (rule A2 in
 * docs/protocol.md).
 */
import { limits } from '../../common/limits.ts';
import { decodeFormatLevel, type StoredFormatLevel } from '../../raft/format-level.ts';
import { Raft } from '../../raft/raft.ts';
import { asIndex, type IndexedConfiguration, type LogBase, type LogIndex } from '../../raft/types.ts';
import { decodeConfiguration, encodeConfiguration } from '../../store/log/configuration-record.ts';
import { computeEntryHash, hashPayload } from '../../store/log/entry.ts';
import type { HardState } from '../../store/log/hard-state.ts';
import type { LogRecoveryResult } from '../../store/log/log-recovery.ts';
import type { ReplicaOptions } from './replica-options.ts';

/** `applied` is the last entry that all consumers have applied. */
export async function restoreCore(options: ReplicaOptions, applied: LogIndex): Promise<Raft> {
  const { log, hardState, random, logger } = options;
  const { base } = log;
  const { state } = hardState;
  if (base === null || state === null) throw new Error('cannot start a replica before the cluster is bootstrapped');
  const { promised: durableTail } = state;
  const hasTail = await log.contains(durableTail);
  // A log that has lost its tail may end in stale entries that were replaced by committed ones, so the hard state's
  // commit index does not apply to it. Applied entries are safe, because they were compared by hash.
  const core = new Raft({
    self: options.self,
    boot: options.bootId,
    termAndVote: { term: state.term, vote: state.vote },
    log: {
      base,
      last: log.last,
      termRuns: options.termRuns,
      configurations: restoreConfigurations(base, state, log.recoveryResult),
      formatLevel: restoreFormatLevel(base, state, log.recoveryResult),
      commit: hasTail ? asIndex(Math.max(applied, Math.min(state.commit, log.last.index))) : applied,
    },
    lostTail: hasTail ? null : durableTail,
    minElectionTicks: limits.electionTicksMin,
    maxElectionTicks: limits.electionTicksMax,
    inflightLimits: { maxMessages: limits.inflightMessagesMax, maxBytes: limits.inflightBytesMax },
    maxAppendEntries: limits.appendEntriesMax,
    maxAppendBytes: limits.appendBytesMax,
    maxProbeBytes: limits.probeBytesMax,
    maxMembers: limits.votersMax,
    maxUncommittedBytes: limits.uncommittedBytesMax,
    maxUnsyncedBytes: limits.unsyncedBytesMax,
    nowMs: () => options.computeEntryTimeMs(log.lastTimeMs),
    lastEntryTimeMs: log.lastTimeMs,
    randomBelow: (bound) => random.below(bound),
    hashHeader: computeEntryHash,
    hashPayload,
    encodeConfiguration,
    decodeConfiguration: (payload) => decodeConfiguration(payload).configuration,
  });
  if (core.lostTail !== null) {
    logger.warn(
      { promised: core.lostTail.index, found: log.last.index },
      'acknowledged log entries are missing from disk and will be fetched from other nodes; check the disk if this recurs',
    );
  }
  return core;
}

/** Returns the newest configuration that is known to be committed, followed by all later ones in the log. */
function restoreConfigurations(base: LogBase, state: HardState, recovery: LogRecoveryResult): IndexedConfiguration[] {
  const { configuration, configurationIndex } = base;
  const recorded = state.configuration;
  const committed =
    recorded !== null && recorded.index > configurationIndex ? recorded : { index: configurationIndex, configuration };
  const configurationsInLog = recovery.configurations.map((entry) => ({
    index: entry.index,
    configuration: decodeConfiguration(entry.payload).configuration,
  }));
  const committedIndex = Math.max(committed.index, state.commit);
  return [committed, ...configurationsInLog.filter(({ index }) => index > committedIndex)];
}

/** Returns the format level that is known to be committed, and the entries that may have raised it since. */
function restoreFormatLevel(base: LogBase, state: HardState, recovery: LogRecoveryResult): StoredFormatLevel {
  return {
    level: Math.max(base.formatLevel, state.formatLevel),
    written: Math.max(base.formatLevel, state.formatLevelWritten),
    raises: recovery.formatLevelEntries.map(({ index, payload }) => ({ index, level: decodeFormatLevel(payload) })),
  };
}
