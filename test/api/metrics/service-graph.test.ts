/** `--service-graph`: the metrics that Grafana draws its service graph from. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { Meters } from '../../../src/api/metrics/meters.ts';
import { ServiceGraph } from '../../../src/api/metrics/service-graph.ts';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import { realCodec as codec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { asTerm, emptyLog, type EntryKind, type LogPosition, type Term } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { eventually } from '../../support/quorate-client.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { entryAfter } from '../../store/support.ts';
import { OneNode } from '../one-node.ts';

const inputs = readFileSync(new URL('../tempo/inputs.jsonl', import.meta.url), 'utf8')
  .trim()
  .split('\n');

test('a node counts who calls whom, and how operations went', async () => {
  const node = await OneNode.start({ serviceGraph: true });
  // The callers come after those that they called.
  for (const body of inputs.toReversed())
    await fetch(`${node.url}/v1/traces`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  const edge = (client: string, server: string): string => `{client="${client}",server="${server}",connection_type=""}`;
  const calls = async (name: string, of: string): Promise<number> => node.metric(`traces_${name}${of}`);
  await eventually('the calls', async () => (await calls('service_graph_request_total', edge('gate', 'berth'))) === 2);
  expect(await calls('service_graph_request_total', edge('berth', 'ledger'))).toBeGreaterThan(0);
  expect(await calls('service_graph_request_failed_total', edge('gate', 'cashier'))).toBe(1);
  expect(await calls('service_graph_request_server_seconds_count', edge('gate', 'berth'))).toBe(2);
  const operation = (name: string, kind: string, status: string): string =>
    `{service="gate",span_name="${name}",span_kind="SPAN_KIND_${kind}",status_code="STATUS_CODE_${status}"}`;
  expect(await calls('spanmetrics_calls_total', operation('POST /bookings', 'SERVER', 'OK'))).toBe(1);
  expect(await calls('spanmetrics_latency_count', operation('POST /payments', 'SERVER', 'ERROR'))).toBe(1);
  await node.stop();
});

test('each span counts on one node, also when the leader changes', async () => {
  const executor = openRealExecutor();
  let leader = 0;
  const nodes = [1, 2].map((node) => {
    const meters = new Meters();
    const ledTerm = (): Term | null => (leader === node ? asTerm(leader) : null);
    return { meters, graph: new ServiceGraph({ clock, codec, executor, meters, ledTerm }) };
  });
  let last: LogPosition = emptyLog;
  let spans = 0;
  for (const [at, input] of inputs.entries()) {
    const { request } = decodeJsonExport(Buffer.from(input), limits);
    const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
    const walked = walkExportSync(request, limits);
    spans += walked.spanCount;
    builder.add(request, walked);
    leader = at < 8 ? 1 : 2;
    const entry = entryAfter(last, { term: leader, payload: builder.seal(at, 0).payload });
    last = entry;
    for (const { graph } of nodes) graph.apply(entry);
  }
  const counts = async (): Promise<number[]> =>
    Promise.all(
      nodes.map(async ({ meters }) => {
        const lines = (await meters.registry.metrics()).split('\n');
        const calls = lines.filter((line) => line.startsWith('traces_spanmetrics_calls_total{'));
        return calls.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
      }),
    );
  await eventually('all spans', async () => (await counts()).reduce((sum, count) => sum + count, 0) >= spans);
  const [one = 0, other = 0] = await counts();
  expect([one + other, one > 0, other > 0]).toEqual([spans, true, true]);
});

test('calls to an address count without a span of the other side, as on the service map', async () => {
  const meters = new Meters();
  let nowMs = 1_000_000;
  const graph = new ServiceGraph({
    ...{ codec, meters, clock: { nowMs: () => nowMs }, executor: openRealExecutor() },
    ledTerm: () => asTerm(1),
  });
  let last: LogPosition = emptyLog;
  const store = (service: string, span: object): void => {
    const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
    const input = { resourceSpans: [{ resource, scopeSpans: [{ spans: [{ name: 'GET', ...span }] }] }] };
    const { request } = decodeJsonExport(Buffer.from(JSON.stringify(input)), limits);
    const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    last = entryAfter(last, { term: 1, payload: builder.seal(0, 0).payload });
    graph.apply(last as Parameters<ServiceGraph['apply']>[0]);
  };
  const [caller, served] = ['a', 'b'].map((one) => one.repeat(16)) as [string, string];
  const callFrom = (service: string, trace: number, address: string, status = {}): void =>
    store(service, {
      ...{ traceId: `${trace}`.repeat(32), spanId: caller, kind: 3, status },
      attributes: [{ key: 'server.address', value: { stringValue: address } }],
    });
  const serve = (trace: number): void =>
    store('shop', { traceId: `${trace}`.repeat(32), spanId: served, parentSpanId: caller, kind: 2 });
  const counts = async (): Promise<string[]> =>
    (await meters.registry.metrics())
      .split('\n')
      .filter((line) => /^traces_service_graph_request_(failed_)?total.* [1-9]/.test(line))
      .map((line) => line.replace(/^traces_service_graph_request_/, '').replaceAll('"', "'"));

  callFrom('gate', 1, 'shop.svc');
  serve(1);
  // The other side of this call is in another cell, and nobody knows that of the next one.
  callFrom('gate', 2, 'shop.svc');
  callFrom('shop', 3, 'push.example', { code: 2 });
  const answered = "{client='gate',server='shop',connection_type=''}";
  await eventually('the call that was answered', async () => (await counts()).includes(`total${answered} 1`));
  nowMs += 60_000;
  const outside = "{client='shop',server='push.example',connection_type='virtual_node'}";
  const all = [`total${answered} 2`, `total${outside} 1`, `failed_total${outside} 1`];
  await eventually('the other calls', async () => (await counts()).length === all.length);
  expect(await counts()).toEqual(all);
  serve(2);
  await graph.close();
  expect(await counts()).toEqual(all);
});

test('once traces are deleted, no metric has a name that only they had', async () => {
  const meters = new Meters();
  const graph = new ServiceGraph({
    ...{ codec, meters, clock: { nowMs: () => 1_000_000 }, executor: openRealExecutor() },
    ledTerm: () => asTerm(1),
  });
  const names = async (): Promise<string[]> =>
    (await meters.registry.metrics()).match(/(?<=calls_total\{.*span_name=")[^"]+/g) ?? [];
  let last: LogPosition = emptyLog;
  const apply = (payload: Uint8Array, kind: EntryKind = 'block'): void => {
    const entry = { ...entryAfter(last, { term: 1, payload }), kind };
    graph.apply(entry);
    last = entry;
  };
  const blockWith = (name: string): Uint8Array => {
    const span = { name, traceId: 'ab'.repeat(16), spanId: 'ab'.repeat(8) };
    const input = { resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] };
    const { request } = decodeJsonExport(Buffer.from(JSON.stringify(input)), limits);
    const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    return builder.seal(0, 0).payload;
  };
  apply(blockWith('GET /users/ada'));
  await eventually('the first span', async () => (await names()).length === 1);
  apply(new Uint8Array(0), 'erase');
  apply(blockWith('GET /cart'));
  await eventually('the next span', async () => (await names()).includes('GET /cart'));
  expect(await names()).toEqual(['GET /cart']);
  await graph.close();
});
