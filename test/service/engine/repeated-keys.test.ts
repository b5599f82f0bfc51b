/** If an attribute has two key fields, the last one names it, as in any protobuf decoder. */
import { expect, test } from 'vitest';
import { sumCounts } from '../../../src/query/counts.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { groupSpans } from '../../../src/service/span-groups.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { EngineCluster, openNode } from './engine-cluster.ts';
import { lastHour, minuteSteps } from './plain-spans.ts';

const encodeAttribute = (field: number, key: string, value: string) =>
  messageField(field, [bytesField(1, 'id'), messageField(2, [bytesField(1, value)]), bytesField(1, key)]);

test.each(['service:shop', 'version:v7', 'to:ledger'])('%s matches an attribute by its last key', async (query) => {
  const cluster = await EngineCluster.launch([openNode]);
  const { runningStore } = cluster.nodes[0];
  const span = messageField(2, [
    bytesField(1, Buffer.alloc(16, 1)),
    bytesField(2, Buffer.alloc(8, 1)),
    varintField(6, 3),
    fixed64Field(7, lastHour.toNs),
    fixed64Field(8, lastHour.toNs),
    encodeAttribute(9, 'peer.service', 'ledger'),
  ]);
  const resource = [encodeAttribute(1, 'service.name', 'shop'), encodeAttribute(1, 'service.version', 'v7')];
  const request = messageField(1, [messageField(1, resource), messageField(2, [span])]);
  await cluster.scheduler.complete(runningStore.write(request));
  const grouping = { key: { attribute: 'absent' }, steps: minuteSteps, limit: 1 };
  const { result } = await cluster.scheduler.complete(
    groupSpans(runningStore, 'stale', grouping, parseQuery(query).traces),
  );
  expect(sumCounts(result.without?.calls ?? [])).toBe(1);
});
