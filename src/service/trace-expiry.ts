/** Finds the traces that have lost spans to retention, for joins (rules D3 and P14 in docs/protocol.md). */
import { traceIdBytes } from '../otlp/constants.ts';
import type { Limiter } from '../platform/semaphore.ts';
import type { TraceExpiry } from '../query/join/join-source.ts';
import { TraceBatchWriter } from '../query/join/trace-ids-task.ts';
import { rowsPerYield } from '../query/join/trace-table.ts';
import type { ReadView } from '../query/read-view.ts';
import type { TraceIdSet } from '../query/tasks/trace-id-set.ts';
import { emptyLog, type LogIndex } from '../raft/types.ts';
import type { LogGroup, NodeContext } from '../replication/log-group.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import { getPostingBucket, postingBucketCount } from '../store/index/postings.ts';

/** It uses the current base of the log, because a read can miss the entries that expire while it runs. */
export function createTraceExpiry(
  { log, platform: { clock } }: NodeContext,
  { index, markerFetcher }: LogGroup,
  executor: ReadView['executor'],
  limiter: Limiter,
): TraceExpiry {
  const getBase = (): LogIndex => log.base?.position.index ?? emptyLog.index;
  return {
    getRetainedFromMs: () => (getBase() === emptyLog.index ? 0 : Math.max(1, log.base?.timeMs ?? 0)),
    async findGaps(traceId) {
      if (getBase() === emptyLog.index) return [];
      await markerFetcher.waitForMarkers();
      const [fingerprint, { unmarkedThrough }] = [computeFingerprint(traceId), markerFetcher];
      if ((await index.findExpired([fingerprint], getBase(), limiter)).size > 0) return [{ kind: 'expired' }];
      const [first] = unmarkedThrough === 0 ? [] : await index.lookup(fingerprint, limiter);
      return first !== undefined && first <= unmarkedThrough ? [{ kind: 'expiry-unknown' }] : [];
    },
    async findExpired(among, sink, deadlineMs) {
      if (getBase() === emptyLog.index) return true;
      await markerFetcher.waitForMarkers();
      const writer = new TraceBatchWriter();
      for (const rows of await executor.run(groupByBucket(among))) {
        if (clock.monotonicMs() >= deadlineMs || markerFetcher.unmarkedThrough > 0) return false;
        const fingerprints = rows.map((row) => computeFingerprint(among.ids, row * traceIdBytes));
        const expired = await index.findExpired(fingerprints, getBase(), limiter);
        for (const [position, fingerprint] of fingerprints.entries())
          if (expired.has(fingerprint)) writer.add(among.getId(rows[position] as number));
        await executor.run(sink.add(writer.take()));
      }
      return true;
    },
  };
}

function* groupByBucket({ ids, size }: TraceIdSet): Generator<void, number[][], void> {
  const buckets = Array.from({ length: postingBucketCount }, (): number[] => []);
  for (let row = 0; row < size; row += 1) {
    buckets[getPostingBucket(computeFingerprint(ids, row * traceIdBytes))]?.push(row);
    if (row % rowsPerYield === 0) yield;
  }
  return buckets.filter((rows) => rows.length > 0);
}
