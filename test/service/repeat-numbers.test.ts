/** Nodes number the equal log records of an export (rule C8 in docs/protocol.md). */
import { expect, test } from 'vitest';
import { restoreLogs } from '../../src/otlp/logs/restore-logs.ts';
import { splitByScope } from '../../src/otlp/logs/scoped-spans.ts';
import { runSync } from '../../src/platform/executor.ts';
import { modes } from '../../src/raft/types.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { bytesField, messageField } from '../support/protobuf-writer.ts';
import { StoreCluster } from './store-cluster.ts';

test.each(modes)('in %s mode, equal records are all stored, and a retry adds none', async (mode) => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [node] = cluster.nodes;
  for (const member of cluster.nodes) member.mode = mode;
  await cluster.start(...cluster.nodes);
  const record = messageField(2, [bytesField(9, makeTraceId(1)), bytesField(10, '12345678'), bytesField(12, 'tick')]);
  const logs = messageField(1, [messageField(2, [record, record, record])]);
  const writeAndCount = async (): Promise<number> => {
    const store = node.runningStore;
    await cluster.runUntil(() => store.ready);
    await cluster.scheduler.complete(Promise.resolve(store.writeLogs?.(logs, {})));
    const { trace } = await cluster.scheduler.complete(store.read(makeTraceId(1), null, { contents: 'records' }));
    return [...splitByScope(runSync(restoreLogs(trace ?? new Uint8Array(0))))].flatMap(({ spans }) => spans).length;
  };

  expect([await writeAndCount(), await writeAndCount()]).toEqual([3, 3]);
});
