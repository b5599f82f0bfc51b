/** Events and the live tail for blocks that several tenants share. */
import { beforeAll, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import { parseQuery } from '../../src/query/language/parse-query.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import type { EventFeed } from '../../src/service/events.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';
import { epochMs } from '../sim/platform/clock.ts';
import { startReadyCluster, type StoreCluster } from './store-cluster.ts';

const traceId = 'ab'.repeat(16);
let cluster: StoreCluster;
let store: TraceStore;

beforeAll(async () => {
  const started = await startReadyCluster(1_000);
  [cluster, store] = [started.cluster, started.leader.runningStore];
});

/** All spans belong to the same trace and service. */
function write(tenant: string, spanCount: number, name = 'GET'): Promise<unknown> {
  const spans = Array.from({ length: spanCount }, (_, index) => ({
    ...{ traceId, spanId: String(index + 1).padStart(16, '0'), name },
    ...{ startTimeUnixNano: `${epochMs}000000`, endTimeUnixNano: `${epochMs + 1}000000` },
  }));
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: 'shop' } }] };
  const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans: [{ spans }] }] });
  return store.write(decodeJsonExport(Buffer.from(body), limits).request, { tenant });
}

const getReadApi = (...tenants: string[]): ReturnType<TraceStore['getScopedReadApi']> =>
  store.getScopedReadApi({ services: null, tenants: tenants.length === 0 ? undefined : new Set(tenants) });

async function readEventData(feed: EventFeed, afterIndex: LogIndex): Promise<object[]> {
  const { events } = await cluster.scheduler.complete(feed.read(afterIndex, { services: null, onlyErrors: false }));
  return events.map(({ json }) => ({ ...(JSON.parse(json) as { data: object }).data, index: undefined }));
}

test.each([
  ['a small block', 2],
  ['a block with a summary', 200],
])("the event of %s includes only the subscriber's tenants", async (_, spanCount) => {
  const afterIndex = store.events.appliedIndex;
  const name = 'x'.repeat(1_000);
  // While the first export is being committed, the other two are batched into one block.
  const writes = [
    write('first', 1, `first of ${spanCount}`),
    write('prod', spanCount, name),
    write('default', 1, `${spanCount}`),
  ];
  await cluster.scheduler.complete(Promise.all(writes));
  const totals = (spans: number): object => ({ spans, errors: 0, services: ['shop'], traceIds: [traceId] });
  const tenants = [
    { tenant: 'default', ...totals(1) },
    { tenant: 'prod', ...totals(spanCount) },
  ];
  const read = (...selected: string[]): Promise<object[]> => readEventData(getReadApi(...selected).events, afterIndex);
  // The NATS publisher reads this unrestricted feed. Its cached event must not leak into the restricted reads below.
  expect((await readEventData(store.events, afterIndex)).at(-1)).toMatchObject({
    tenants: expect.arrayContaining(tenants),
  });
  expect(await read('default', 'prod')).toEqual([{ ...totals(spanCount + 1), tenants }]);
  expect(await read('prod')).toEqual([{ ...totals(spanCount), tenants: tenants.slice(1) }]);
  expect(await read('default')).toEqual([totals(1)]);
  expect(await read(), 'on a node without tenants').toEqual([totals(1)]);
  expect(await read('unused')).toEqual([]);
});

test('a live tail reports a trace whose ID another tenant has since used in many blocks', async () => {
  const afterIndex = store.events.appliedIndex;
  await cluster.scheduler.complete(write('quiet', 3));
  for (let block = 0; block < 70; block += 1) await cluster.scheduler.complete(write('busy', 1, `call ${block}`));
  const tail = getReadApi('quiet').searches.startTail(parseQuery(''));
  expect((await cluster.scheduler.complete(tail.readAfter(afterIndex))).traces).toMatchObject([{ traceId, spans: 3 }]);
});

test('a live tail that resumes on a lagging node keeps its position', async () => {
  const afterIndex = asIndex(store.events.appliedIndex + 10);
  const tail = getReadApi().searches.startTail(parseQuery(''));
  expect(await cluster.scheduler.complete(tail.readAfter(afterIndex))).toMatchObject({ lastIndex: afterIndex });
});
