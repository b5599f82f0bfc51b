/** Every field of a log record selects the same traces on every route, in the log and in the archive. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { sumCounts } from '../../../src/query/counts.ts';
import { runCli } from '../../cli/run-quorate.ts';
import { restartWithArchiveOnly } from '../../support/archived-node.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type JsonLogRecord, sendLogs, toKeyValues } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { previewDeletion } from '../deletion/deletion-client.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('record-fields', afterAll);
const options = {
  auth: join(directory, 'auth.json'),
  archive: { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null },
};
const startMs = getFixtureStartMs(10);
const range = { from: new Date(startMs - 60_000).toISOString(), to: new Date(startMs + 60_000).toISOString() };

const records: Readonly<Record<string, JsonLogRecord>> = {
  number: { severityNumber: 17 },
  severe: { severityNumber: 17, severityText: 'SEVERE' },
  error2: { severityNumber: 18 },
  text: { severityText: 'ERROR' },
  info: { severityNumber: 9, severityText: 'Information' },
  field: { eventName: 'order.paid' },
  attribute: { eventName: '', values: { 'event.name': 'order.paid' } },
  flat: { body: { 'user.id': 'u4711', other: 'u42' } },
  nested: { body: { user: { id: 'u4711' }, items: [{ price: 30 }] } },
  list: { body: [{ coupon: 'spring' }] },
  resource: { resourceValues: { 'device.owner': 'ada' }, scope: 'mobile-logger' },
  early: { timeNs: toNs(startMs - 3_600_000), values: { clock: 'any' } },
  punctual: { values: { clock: 'any' } },
  late: { timeNs: toNs(startMs + 300_000), values: { clock: 'any' } },
  python: { values: { 'exception.type': 'OutOfStock', 'exception.message': 'sku 7' } },
};
const events: Readonly<Record<string, object>> = {
  event: { name: 'order.paid' },
  python: {
    name: 'exception',
    attributes: toKeyValues({ 'exception.type': 'shop.OutOfStock', 'exception.message': 'sku 7' }),
  },
};
const orphans: Readonly<Record<string, JsonLogRecord>> = {
  crashed: { flags: 3, values: { orphan: 'yes' } },
  unsampled: { flags: 2, values: { orphan: 'yes' } },
};
const tracesWithSpans = [...Object.keys(records), 'event', 'foreign'];
const labels = new Map([...tracesWithSpans, ...Object.keys(orphans)].map((trace) => [deriveTraceId(trace), trace]));
const toLabels = (ids: readonly string[]): string =>
  ids
    .map((id) => labels.get(id.padStart(32, '0')) ?? id)
    .toSorted()
    .join(' ');

let node: TestNode;
const fetchText = async (path: string): Promise<string> => (await fetch(`${node.url}${path}`)).text();

beforeAll(async () => {
  const tokens = ['pay-app', 'cart-app'].map((name) => ({
    name,
    roles: ['write'],
    sha256: createHash('sha256').update(`token-of-${name}`).digest('hex'),
  }));
  writeFileSync(options.auth, JSON.stringify({ tokens, anonymous: ['read', 'admin'] }));
  node = await TestNode.start(options);
  const [pay, cart] = tokens.map(({ name }) => ({ authorization: `Bearer token-of-${name}` }));
  const spans = tracesWithSpans.map((trace, position) => ({
    trace,
    id: 'work',
    startNs: toNs(startMs + 100 - position),
    endNs: toNs(startMs + 200),
    values: { own: 'yes' },
    fields: { events: [events[trace] ?? []].flat() },
  }));
  await sendSpans(node.url, spans, pay);
  const defaults = { span: 'work', timeNs: toNs(startMs + 150), eventName: 'note' };
  // One block per record, so that the index must select each by itself.
  for (const [trace, record] of Object.entries({ ...records, ...orphans }))
    await sendLogs(node.url, [{ ...defaults, trace, ...record }], pay);
  const values = { refund: 9000, 'quorate.writer': 'pay-app' };
  await sendLogs(node.url, [{ ...defaults, trace: 'foreign', service: 'cart', values }], cart);
});
afterAll(() => node.stop());

const queries = [
  ['log.severity=ERROR', 'error2 number severe text'],
  ['log.severity=SEVERE', 'severe'],
  ['log.severity=ERROR2', 'error2'],
  ['log.severity=* -log.severity=ERROR', 'info'],
  ['log.severity_level=INFO', 'info'],
  ['*=INFO', 'info'],
  ['event.name=order.paid', 'attribute event field'],
  ['event.name=order* -event.name=order.paid', ''],
  ['user.id=u4711', 'flat nested'],
  ['log.body.user.id=u4711', 'flat nested'],
  ['user.id=u42', ''],
  ['price>20 items.price=*', 'nested'],
  ['coupon=spring', 'list'],
  ['clock=any', 'early late punctual'],
  ['exception.type=OutOfStock', 'python'],
  ['quorate.writer:cart-app', 'foreign'],
  ['quorate.writer:cart-app service:shop refund=9000', 'foreign'],
  ['quorate.writer:pay-app refund=9000', ''],
  ['quorate.writer:cart-app own=yes', ''],
  ['quorate.writer:cart-app -own=yes', ''],
  ['-quorate.writer:pay-app refund=9000', 'foreign'],
  ['service:shop -quorate.writer:pay-app', ''],
  [`trace:${deriveTraceId('crashed')}`, 'crashed'],
  [`trace:${deriveTraceId('crashed')} root`, ''],
  ['quorate.placeholder=true', 'crashed unsampled'],
  ['quorate.unsampled=true', 'unsampled'],
  ['orphan=yes -quorate.unsampled=true', 'crashed'],
] as const;

async function countGroups(by: string, q = ''): Promise<Record<string, number>> {
  const { groups } = await getJson<{ groups: { value: string; calls: number[] }[] }>(`${node.url}/api/v1/groups`, {
    by,
    q,
    ...range,
  });
  return Object.fromEntries(groups.map(({ value, calls }) => [value, sumCounts(calls)]));
}

test.for(queries)('a count of %s includes the spans, and the records without one, of [%s]', async ([q, traces]) => {
  expect((await countGroups('service', q))['shop'] ?? 0).toBe(traces.split(' ').filter(Boolean).length);
});

test.for([
  ['log.severity_level', { ERROR: 3, INFO: 1 }],
  ['user.id', { u4711: 2 }],
  ['exception.type', { 'shop.OutOfStock': 1 }],
] as const)('the groups by %s are %j', async ([by, groups]) => {
  expect(await countGroups(by)).toEqual(groups);
});

test.for([
  ['event.log.severity = "ERROR"', 'error2 number severe text'],
  ['event.log.severity != "ERROR"', 'info'],
  ['event.log.severity =~ "INFO|SEVERE"', 'info severe'],
  ['event.user.id = "u4711"', 'flat nested'],
  ['event.log.body.items.price > 20', 'nested'],
  [`trace:id = "${deriveTraceId('crashed')}"`, 'crashed'],
] as const)('TraceQL { %s } finds [%s]', async ([filter, expected]) => {
  const { traces } = await getJson<{ traces: { traceID: string }[] }>(`${node.url}/tempo/api/search`, {
    q: `{ ${filter} }`,
  });
  expect(toLabels(traces.map(({ traceID }) => traceID))).toBe(expected);
});

test.for([
  ['/api/v1/attributes', /clock.*coupon.*event\.name.*log\.severity_level/],
  ['/api/v1/attributes?service=cart', /refund/],
  ['/api/v1/attributes/log.severity/values', /"ERROR","count":4/],
  ['/api/v1/attributes/event.name/values', /"order\.paid","count":3/],
  ['/api/v1/attributes/user.id/values', /"u4711","count":2,"firstMs":\d{13}/],
  ['/api/v1/conditions?text=spri', /coupon=/],
  ['/tempo/api/v2/search/tags?scope=event', /coupon/],
  ['/tempo/api/v2/search/tag/event.coupon/values', /spring/],
] as const)('%s suggests what only records have', async ([path, pattern]) => {
  expect(await fetchText(path)).toMatch(pattern);
});

test.for([
  ['number', /"log\.severity","type":"string","value":"ERROR"/],
  ['severe', /"SEVERE".*"log\.severity_level","type":"string","value":"ERROR"/],
  ['unsampled', /quorate\.unsampled/],
] as const)('a lookup of the trace "%s" shows its derived attributes', async ([trace, pattern]) => {
  expect(await fetchText(`/jaeger/api/traces/${deriveTraceId(trace)}`)).toMatch(pattern);
});

test.for([
  ['foreign', '[writer cart-app] note'],
  ['unsampled', 'not sampled'],
] as const)('trace get prints the trace "%s" with %s', async ([trace, text]) => {
  expect((await runCli(['trace', 'get', deriveTraceId(trace), '--url', node.url])).stdout).toContain(text);
});

describe.each(['log', 'archive'])('in the %s', (place) => {
  beforeAll(async () => {
    const itemCount = tracesWithSpans.length + Object.keys({ ...records, ...orphans }).length + 1;
    if (place === 'archive') node = await restartWithArchiveOnly(node, options, itemCount);
  }, 300_000);

  async function search(q: string, limit = 100): Promise<string> {
    const ids: string[] = [];
    let after: string | null = null;
    do {
      const parameters = { q, limit: `${limit}`, archive: `${place === 'archive'}`, ...range };
      const page: { traces: { traceId: string }[]; next?: string | null } = await getJson(`${node.url}/api/v1/traces`, {
        ...parameters,
        ...(after !== null && { after }),
      });
      ids.push(...page.traces.map(({ traceId }) => traceId));
      after = page.next ?? null;
    } while (after !== null);
    return toLabels(ids);
  }
  const preview = async (where: string, logSources = false): Promise<string> =>
    toLabels((await previewDeletion(node, { where, ...range }, { logSources })).traceIds);

  test.for(queries)('a search and a deletion for %s select [%s]', async ([query, traces]) => {
    expect([await search(query), await preview(query)]).toEqual([traces, traces]);
  });

  test('pages of one trace include a record that is dated long before its span', async () => {
    expect(await search('clock=any', 1)).toBe('early late punctual');
  });

  test.for(['device.owner=ada', '*=ada root -own=no', 'text:mobile-logger'])(
    'a deletion by %s tests the resource and scope of a record only with log sources',
    async (where) => {
      expect([await preview(where), await preview(where, true)]).toEqual([await search(where), 'resource']);
    },
  );
});
