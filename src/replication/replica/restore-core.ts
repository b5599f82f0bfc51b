/**
 * Rebuilds the Raft core from the log and the hard state at startup. If the log has lost entries that the hard state promised, the core
 * starts in recovery and only applied entries count as committed (rule A2).
 */
import { limits } from '../../common/limits.ts';
import { decodeFormatLevel, type StoredFormatLevel } from '../../raft/format-level.ts';
import { Raft } from '../../raft/raft.ts';
import { asIndex, type IndexedConfiguration, type LogIndex } from '../../raft/types.ts';
import type { BaseRecord } from '../../store/log/base-record.ts';
import { decodeConfiguration, encodeConfiguration } from '../../store/log/configuration-record.ts';
import { computeEntryHash, hashPayload } from '../../store/log/entry.ts';
import type { HardState } from '../../store/log/hard-state.ts';
import type { OpenedLog } from '../../store/log/log-recovery.ts';
import type { ReplicaOptions } from './replica-options.ts';

/** The core as it goes on after a start, from the log and the hard state on disk. `applied`: what all consumers have. */
export async function restoreCore(options: ReplicaOptions, applied: LogIndex): Promise<Raft> {
  const { log, hardState, random, logger } = options;
  const { base } = log;
  const { state } = hardState;
  if (base === null || state === null) throw new Error('a replica starts only after its cluster is founded');
  const kept = await log.contains(state.promised);
  // A log that lost promised entries may end in old entries, in whose place others were committed. The commit index
  // of the hard state does not hold for those. Applied entries are right: they were compared by hash.
  const core = new Raft({
    self: options.self,
    boot: options.boot,
    termAndVote: { term: state.term, vote: state.vote },
    log: {
      base,
      last: log.last,
      runs: options.terms,
      configurations: configurationsOf(base, state, log.opened),
      formatLevel: formatLevelOf(base, state, log.opened),
      commit: kept ? asIndex(Math.max(applied, Math.min(state.commit, log.last.index))) : applied,
    },
    lostTail: kept ? null : state.promised,
    minElectionTicks: limits.electionTicksMin,
    maxElectionTicks: limits.electionTicksMax,
    inflightLimits: { maxMessages: limits.inflightMessagesMax, maxBytes: limits.inflightBytesMax },
    maxAppendEntries: limits.appendEntriesMax,
    maxAppendBytes: limits.appendBytesMax,
    maxMembers: limits.votersMax,
    maxUncommittedBytes: limits.uncommittedBytesMax,
    maxUnsyncedBytes: limits.unsyncedBytesMax,
    nowMs: () => options.entryTimeMs(log.lastTimeMs),
    lastEntryTimeMs: log.lastTimeMs,
    randomBelow: (bound) => random.below(bound),
    hashHeader: (draft) => computeEntryHash(draft),
    hashPayload,
    encodeConfiguration,
    decodeConfiguration: (payload) => decodeConfiguration(payload).configuration,
  });
  if (core.lostTail !== null) {
    logger.warn(
      { promised: core.lostTail.index, found: log.last.index },
      'the disk of this node lost log entries that it had confirmed. This node gets them from the other nodes by itself. Check the disk if this happens again',
    );
  }
  return core;
}

/** The configurations that may be in force: the newest one known to be committed, and the later ones in the log. */
function configurationsOf(base: BaseRecord, state: HardState, opened: OpenedLog): IndexedConfiguration[] {
  const { configuration, configurationIndex } = base;
  const kept = state.configuration;
  const committed =
    kept !== null && kept.index > configurationIndex ? kept : { index: configurationIndex, configuration };
  const found = opened.configurations.map((entry) => ({
    index: entry.index,
    configuration: decodeConfiguration(entry.payload).configuration,
  }));
  const known = Math.max(committed.index, state.commit);
  return [committed, ...found.filter(({ index }) => index > known)];
}

/** The format level that is known to be committed, and the entries that may have raised it since. */
function formatLevelOf(base: BaseRecord, state: HardState, { formatLevelEntries }: OpenedLog): StoredFormatLevel {
  return {
    level: Math.max(base.formatLevel, state.formatLevel),
    written: Math.max(base.formatLevel, state.formatLevelWritten),
    raises: formatLevelEntries.map(({ index, payload }) => ({ index, level: decodeFormatLevel(payload) })),
  };
}
