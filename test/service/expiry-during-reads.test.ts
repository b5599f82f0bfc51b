/**
 * A read whose blocks move from the log to the archive either returns the data of its snapshot or fails (rules S3 and
 * S4 in docs/protocol.md).
 */
import { expect, test, vi } from 'vitest';
import { findOrderedTraces } from '../../src/api/query/ordered-traces.ts';
import type { TraceLocation } from '../../src/archive/archive-reader.ts';
import { archivedGap, isPermanentGap } from '../../src/common/gaps.ts';
import { type Limits, limits } from '../../src/common/limits.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { allTime } from '../../src/query/time/time-range.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import type { SearchPageRequest } from '../../src/service/searches.ts';
import type { TraceReadResult, TraceStore } from '../../src/service/trace-store.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { FakeArchive } from '../archive/fake-archive.ts';
import { MemoryWorker } from '../archive/memory-worker.ts';
import { decodeTestSpans, encodeTestExport, makeTraceId } from '../store/export-fixtures.ts';
import { StoreCluster } from './store-cluster.ts';

/** Serves lookups from the exports that each file's range of the log contains. Its searches find no candidates. */
class RecordedArchive extends FakeArchive {
  readonly exports: { readonly index: LogIndex; readonly trace: number; readonly message: Uint8Array }[] = [];

  #listMessages(traceId: Uint8Array, { first, last }: ArchivedFile): Uint8Array[] {
    return this.exports
      .filter(
        ({ index, trace }) => first <= index && index <= last && Buffer.compare(makeTraceId(trace), traceId) === 0,
      )
      .map(({ message }) => message);
  }

  override async locateTrace(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<TraceLocation[]> {
    return files.filter((file) => this.#listMessages(traceId, file).length > 0).map((file) => ({ file, groups: [0] }));
  }

  override async readTrace(traceId: Uint8Array, locations: readonly TraceLocation[]): Promise<Uint8Array[]> {
    return locations.flatMap(({ file }) => this.#listMessages(traceId, file));
  }
}

const retentionMs = 20_000;
const archiveEveryMs = 5_000;
const logRequest: SearchPageRequest = {
  query: parseQuery(''),
  time: allTime,
  limit: 10,
  after: null,
  timeBudgetMs: Infinity,
};
const request: SearchPageRequest = { ...logRequest, archive: new AbortController().signal };

const listTexts = ({ trace }: TraceReadResult): string[] =>
  decodeTestSpans(trace ?? new Uint8Array(0)).map(({ text }) => text);

async function startCluster(tuning: Partial<Limits> = {}) {
  const archive = new RecordedArchive([]);
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs: archiveEveryMs, keep: [] }, worker: new MemoryWorker() },
    retention: { ageMs: retentionMs, bytes: null },
    tuning: { trimEveryMs: 500, archiveMarginMs: 100, ...tuning },
  });
  for (const node of cluster.nodes) node.archiveReader = archive;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const store: TraceStore = cluster.nodes[0].runningStore;
  /** Resolves with the log index of the span. */
  const writeSpan = async (trace: number, text: string): Promise<LogIndex> => {
    const message = encodeTestExport([{ trace, resource: 'r', scope: 's', text, startNs: trace, endNs: trace + 1 }]);
    await cluster.scheduler.complete(store.write(message));
    const index = asIndex(store.cluster.replicaStatus?.applied ?? 0);
    archive.exports.push({ index, trace, message });
    return index;
  };
  const readBase = async (): Promise<LogIndex> => (await cluster.read(cluster.nodes[0], 999)).base;
  /** Keeps writing, so that index windows and archive files continue to be closed. */
  const expireThrough = async (index: LogIndex): Promise<void> => {
    for (let second = 0; (await readBase()) < index; second += 1) {
      expect(second).toBeLessThan(200);
      await writeSpan(100, `filler ${archive.exports.length}`);
      await cluster.runFor(1_000);
    }
  };
  /** Expires the entry, and then enough later ones that the index no longer lists it among its expired windows. */
  const dropWindowOf = async (index: LogIndex): Promise<void> => {
    await expireThrough(index);
    await expireThrough(asIndex((await readBase()) + 5 * limits.indexExpiredWindows));
  };
  const readAsOf = async (trace: number, maxIndex: LogIndex): Promise<string[]> =>
    listTexts(await cluster.scheduler.complete(store.read(makeTraceId(trace), null, { maxIndex })));
  return { cluster, store, writeSpan, expireThrough, dropWindowOf, readAsOf };
}

test('a lookup ignores the archive files that follow its snapshot, and fails if an unindexed one spans it', async () => {
  const { cluster, store, writeSpan, dropWindowOf, readAsOf } = await startCluster();
  const snapshot = await writeSpan(1, 'early');
  await cluster.runFor(2 * archiveEveryMs);
  const lateIndex = await writeSpan(1, 'late');
  const latestIndex = await writeSpan(1, 'latest');
  await dropWindowOf(latestIndex);
  const findFileEnd = (index: LogIndex): LogIndex =>
    store.archive.files.find(({ last }) => last >= index)?.last ?? index;
  expect(await readAsOf(1, findFileEnd(snapshot))).toEqual(['early']);
  expect((await readAsOf(1, findFileEnd(latestIndex))).toSorted()).toEqual(['early', 'late', 'latest']);
  await expect(readAsOf(1, lateIndex)).rejects.toMatchObject({ code: 'conflict' });
});

test('a lookup fails if one archive file has spans of the trace from before and after its snapshot', async () => {
  const { writeSpan, expireThrough, readAsOf } = await startCluster();
  await writeSpan(1, 'early');
  const snapshot = await writeSpan(2, 'unchanged');
  await expireThrough(await writeSpan(1, 'late'));
  await expect(readAsOf(1, snapshot)).rejects.toMatchObject({ code: 'conflict' });
  expect(await readAsOf(2, snapshot)).toEqual(['unchanged']);
});

test('a lookup continues in the archive if its remaining blocks expire between two pages', async () => {
  const { cluster, store, writeSpan, expireThrough } = await startCluster({ lookupBlocksMax: 1 });
  await writeSpan(1, 'first');
  await cluster.runFor(2 * archiveEveryMs);
  const secondIndex = await writeSpan(1, 'second');
  const firstPage = await cluster.read(cluster.nodes[0], 1);
  await expireThrough(secondIndex);
  const lastPage = await cluster.scheduler.complete(store.read(makeTraceId(1), null, { after: firstPage.next }));
  expect([firstPage, lastPage].map(listTexts)).toEqual([['first'], ['second']]);
  expect(lastPage).toMatchObject({ next: null, gaps: [] });
});

test.each([
  ['fails if it includes the archive', request, { code: 'unavailable' }],
  ['succeeds if they are outside its time range', { ...request, time: { fromNs: 0n, toNs: 9n } }, { next: null }],
  ['reports the expiry if it covers only the log', logRequest, { gaps: [{ kind: 'expired' }, archivedGap] }],
])('a search whose index windows are dropped while it runs %s', async (_, pageRequest, expected) => {
  const { cluster, store, writeSpan, dropWindowOf } = await startCluster();
  const index = await writeSpan(1, 'only');
  const { results } = await cluster.scheduler.complete(store.searches.streamPage(pageRequest, null));
  await dropWindowOf(index);
  await results.next();
  const end = results.next().then(
    ({ value }) => value,
    (error: unknown) => error,
  );
  expect(await cluster.scheduler.complete(end)).toMatchObject(expected);
});

test('an archive search reports expiry if the archive has a gap after its oldest file', async () => {
  const { cluster, store, writeSpan, expireThrough } = await startCluster();
  await expireThrough(await writeSpan(1, 'oldest'));
  const hasExpired = async (): Promise<boolean> =>
    (await cluster.scheduler.complete(store.searches.readPage(request, null))).end.gaps.some(isPermanentGap);
  expect(await hasExpired()).toBe(false);
  vi.spyOn(store.archive, 'completeFromMs', 'get').mockReturnValue(1);
  expect(await hasExpired()).toBe(true);
});

test('an ordered search reports that part of its time range has expired', async () => {
  const { cluster, store, writeSpan, expireThrough } = await startCluster();
  const findOldest = (): Promise<object> =>
    cluster.scheduler.complete(findOrderedTraces('oldest', logRequest, store, { archive: 'never' }));
  const index = await writeSpan(1, 'oldest');
  expect(await findOldest()).toMatchObject({ end: { gaps: [] } });
  await expireThrough(index);
  expect(await findOldest()).toMatchObject({ end: { gaps: [{ kind: 'expired' }, archivedGap] } });
});
