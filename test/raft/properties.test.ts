/**
 * Property-based tests that compare the pure parts of the core with naive implementations.
 * Cited bugs are in known-bugs.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { RaftLog } from '../../src/raft/log.ts';
import { countVotes, getQuorumSize, getQuorumValue } from '../../src/raft/quorum.ts';
import { asIndex, asTerm, emptyLog, type Entry, type LogPosition } from '../../src/raft/types.ts';
import { getNaiveQuorumValue, countVotesNaively } from './naive-quorum.ts';
import { filterAppendWrites, createLog, listTermRuns, getTail } from './test-replica.ts';

describe('quorum', () => {
  test('getQuorumValue returns the largest value that more than half have reached', async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat({ max: 8 }), { minLength: 1, maxLength: 9 }), (values) => {
        expect(getQuorumValue(values)).toBe(getNaiveQuorumValue(values));
      }),
    );
  });

  test('getQuorumSize is the smallest size for which any two quorums overlap', () => {
    for (let voters = 1; voters <= 9; voters += 1) {
      expect(getQuorumSize(voters) * 2).toBeGreaterThan(voters);
      expect((getQuorumSize(voters) - 1) * 2).toBeLessThanOrEqual(voters);
    }
  });

  test('countVotes is decided exactly when no missing vote can change it', async () => {
    const vote = fc.option(fc.boolean(), { nil: undefined });
    await fc.assert(
      fc.property(fc.array(vote, { minLength: 1, maxLength: 7 }), (votes) => {
        const voters = votes.map((_, offset) => offset);
        const votesByVoter = new Map<number, boolean>();
        votes.forEach((item, offset) => {
          if (item !== undefined) votesByVoter.set(offset, item);
        });
        votesByVoter.set(99, true); // A non-voter, which must be ignored.
        expect(countVotes(voters, votesByVoter)).toBe(countVotesNaively(votes));
      }),
    );
  });
});

/** Generates the terms of a log, in ascending order. */
const arbitraryTerms = (maxLength: number): fc.Arbitrary<number[]> =>
  fc
    .array(fc.integer({ min: 1, max: 5 }), { maxLength })
    .map((entryTerms) => entryTerms.toSorted((left, right) => left - right));

/**
 * Generates the logs of successive leaders. Each keeps a prefix of an earlier log, and appends entries in its own term.
 */
const leaderLogs: fc.Arbitrary<readonly (readonly Entry[])[]> = fc
  .array(fc.record({ parent: fc.nat(), keep: fc.nat({ max: 6 }), count: fc.integer({ min: 1, max: 3 }) }), {
    minLength: 1,
    maxLength: 6,
  })
  .map((forks) => {
    const logs: number[][] = [];
    forks.forEach(({ parent, keep, count }, offset) => {
      const prefix = logs[parent % Math.max(1, offset)]?.slice(0, keep) ?? [];
      logs.push([...prefix, ...Array.from({ length: count }, () => offset + 1)]);
    });
    return logs.map((entryTerms) => createLog(entryTerms));
  });

const openLog = (entries: readonly Entry[], base: LogPosition = emptyLog, commit = 0): RaftLog =>
  new RaftLog({
    base: {
      position: base,
      timeMs: 0,
      configuration: createVoterConfiguration([]),
      configurationIndex: base.index,
      formatLevel: 1,
    },
    last: entries.length === 0 ? base : getTail(entries),
    termRuns: listTermRuns(entries),
    commit: asIndex(commit),
    configurations: [{ index: base.index, configuration: createVoterConfiguration([]) }],
    formatLevel: { level: 2, written: 2, raises: [] },
    decodeConfiguration: () => createVoterConfiguration([]),
  });

describe('log', () => {
  test('termAt and lastIndexWithTermAtMost agree with a plain array of terms, wherever the log is trimmed', async () => {
    await fc.assert(
      fc.property(
        arbitraryTerms(12),
        fc.nat({ max: 12 }),
        fc.nat({ max: 14 }),
        fc.nat({ max: 6 }),
        (entryTerms, baseIndex, index, term) => {
          const all = createLog(entryTerms);
          const trimmed = Math.min(baseIndex, all.length);
          const base = getTail(all.slice(0, trimmed));
          const log = openLog(all.slice(trimmed), base);
          const visible = [{ index: 0, term: 0 }, ...all].slice(trimmed);
          expect(log.termAt(asIndex(index))).toBe(visible.find((item) => item.index === index)?.term);
          const naive = visible.findLast((item) => item.index <= index && item.term <= term)?.index ?? trimmed;
          expect(log.lastIndexWithTermAtMost(asIndex(index), asTerm(term))).toBe(naive);
        },
      ),
      { numRuns: 1000 },
    );
  });

  test('isUpToDate compares the last terms, then the last indexes (bug e5)', async () => {
    const position = fc.record({ term: fc.nat({ max: 3 }).map(asTerm), index: fc.nat({ max: 3 }).map(asIndex) });
    await fc.assert(
      fc.property(position, position, (left, right) => {
        const rank = (tail: typeof left): number => tail.term * 100 + tail.index;
        expect(RaftLog.isUpToDate(left, right)).toBe(rank(left) >= rank(right));
      }),
      { numRuns: 500 },
    );
  });

  test('tryAppend follows figure 2, and its writes produce the same log on disk', async () => {
    const arbitraryAppend = fc.record({ source: fc.nat(), previous: fc.nat({ max: 9 }), count: fc.nat({ max: 4 }) });
    await fc.assert(
      fc.property(leaderLogs, fc.array(arbitraryAppend, { maxLength: 10 }), (sources, appends) => {
        const log = openLog([]);
        let naive: Entry[] = [];
        let disk: Entry[] = [];
        for (const { source, previous, count } of appends) {
          const leaderLog = sources[source % sources.length] ?? [];
          if (previous > leaderLog.length) continue;
          const previousTerm = leaderLog[previous - 1]?.term ?? asTerm(0);
          const entries = leaderLog.slice(previous, previous + count);
          const matched = log.tryAppend(asIndex(previous), previousTerm, entries);

          if (previous > naive.length || (naive[previous - 1]?.term ?? 0) !== previousTerm) {
            expect(matched).toBeNull();
          } else {
            expect(matched).toBe(previous + entries.length);
            const conflict = entries.findIndex((entry) => naive[entry.index - 1]?.term !== entry.term);
            if (conflict >= 0) naive = [...naive.slice(0, previous + conflict), ...entries.slice(conflict)];
          }
          for (const write of filterAppendWrites(log.takeWrites())) {
            disk = [...disk.slice(0, (write.truncateFrom ?? disk.length + 1) - 1), ...write.entries];
          }
          expect(disk).toEqual(naive);
          expect(log.last.index).toBe(naive.length);
          naive.forEach((entry) => expect(log.termAt(entry.index)).toBe(entry.term));
        }
      }),
      { numRuns: 500 },
    );
  });

  test('throws if two entries have the same index and term but different histories', () => {
    const log = openLog(createLog([1, 2]));
    const other = createLog([1, 1, 2, 3])
      .slice(3)
      .map((entry) => ({ ...entry, index: asIndex(3) }));
    expect(() => log.tryAppend(asIndex(2), asTerm(2), other)).toThrow('logs have diverged');
  });

  test('markDurable never advances past the common prefix of the disk and the log (bugs e8, e9)', async () => {
    const step = fc.record({
      prefixLength: fc.nat({ max: 5 }),
      length: fc.integer({ min: 1, max: 3 }),
      writes: fc.nat({ max: 3 }),
    });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 12 }), (steps) => {
        const log = openLog([]);
        let memory: Entry[] = [];
        const pending: { sequence: number; after: readonly Entry[] }[] = [];
        let disk: readonly Entry[] = [];
        steps.forEach(({ prefixLength, length, writes }, term) => {
          const prefix = memory.slice(0, prefixLength).map((entry) => entry.term as number);
          const next = createLog([...prefix, ...Array.from({ length }, () => term + 1)]);
          log.tryAppend(asIndex(prefix.length), asTerm(prefix.at(-1) ?? 0), next.slice(prefix.length));
          memory = next;
          for (const { sequence } of log.takeWrites()) pending.push({ sequence, after: memory });
          const done = pending.splice(0, writes).at(-1);
          if (done !== undefined) {
            disk = done.after;
            log.markDurable(asIndex(disk.length), done.sequence);
          }
          const common = memory.findIndex((entry, position) => disk[position]?.hash !== entry.hash);
          expect(log.durable).toBeLessThanOrEqual(common < 0 ? memory.length : common);
          if (pending.length === 0) expect(log.durable).toBe(memory.length);
        });
      }),
      { numRuns: 500 },
    );
  });
});
