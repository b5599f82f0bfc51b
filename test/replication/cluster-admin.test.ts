/**
 * `computeDigest` hashes a node's data, so that `quorate verify` can compare replicas. Tests what happens when its scan
 * of the index takes longer than one request may wait.
 */
import { afterEach, expect, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { asIndex } from '../../src/raft/types.ts';
import { IndexDigest } from '../../src/store/index/index-digest.ts';
import { TraceIndexer } from '../../src/store/index/trace-indexer.ts';
import { IsolatedNode } from '../service/isolated-node.ts';

afterEach(() => void vi.restoreAllMocks());

/** Starts a node whose first scan lasts until `finishScan` is called. */
async function startScanningNode() {
  const node = new IsolatedNode();
  const store = await node.open(['n1']);
  await node.runFor(2_000);
  const { promise, resolve } = Promise.withResolvers<IndexDigest>();
  const scan = vi.spyOn(TraceIndexer.prototype, 'digest').mockReturnValueOnce(promise);
  /** Requests the digest up to entry `index`. Resolves with the digest or the error. */
  const request = (index = 1): Promise<unknown> =>
    store.cluster.computeDigest(asIndex(index)).catch((error: unknown) => error);
  return { node, store, scan, request, finishScan: () => resolve(new IndexDigest()) };
}

test('a repeated request waits for the scan in progress, and a later request starts a new scan', async () => {
  const { node, scan, request, finishScan } = await startScanningNode();
  const first = request();
  await node.runFor(1_000);
  // Only one scan runs at a time, so a request for another entry is rejected.
  expect(await node.machine.wait(request(0))).toMatchObject({ code: 'overloaded' });
  await node.runFor(limits.digestWaitMs);
  const second = request();
  await node.runFor(1_000);
  finishScan();
  expect(await node.machine.wait(Promise.all([first, second]))).toMatchObject([
    { code: 'not-ready', details: { isComputing: true } },
    { index: 1, references: 0 },
  ]);
  expect(scan).toHaveBeenCalledTimes(1);
  expect(await node.machine.wait(request())).toMatchObject({ index: 1 });
  expect(scan).toHaveBeenCalledTimes(2);
});

test('a scan that never finishes is eventually reported as a failure', async () => {
  const { node, request } = await startScanningNode();
  const errors: unknown[] = [];
  for (let attempt = 0; attempt < 6; attempt += 1) {
    void request().then((error) => errors.push(error));
    await node.runFor(limits.digestWaitMs + 1_000);
  }
  expect(errors[0]).toMatchObject({ details: { isComputing: true } });
  expect(errors[5]).toMatchObject({ code: 'unavailable' });
  expect(errors[5]).not.toHaveProperty('details.isComputing');
  expect(await node.machine.wait(request(0))).toMatchObject({ code: 'unavailable' });
});

test('a scan that overlaps a deletion is rejected', async () => {
  const { node, store, request, finishScan } = await startScanningNode();
  const digest = request();
  await node.runFor(1_000);
  const traceIds = new Uint8Array(16).fill(1);
  await node.machine.wait(store.deletions.deleteTraces({ traceIds, spans: 0, ticket: null, by: null }));
  finishScan();
  expect(await node.machine.wait(digest)).toMatchObject({ code: 'not-ready' });
});
