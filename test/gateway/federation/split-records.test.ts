/**
 * A gateway joins log records to spans that are stored in another cell. In deletion previews (`deletions/found`),
 * `uncopied` lists the nodes with unreplicated spans, and `gaps` the reasons why the result may be incomplete.
 */
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { createGap } from '../../../src/service/deletion/gaps.ts';
import type { DeletionGap, DeletionGapReason } from '../../../src/common/api-types.ts';
import { mayHaveRecords, storedRecordsHeader } from '../../../src/otlp/logs/stored-record.ts';
import { TestNode } from '../../api/test-node.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { ProxiedCells, requestJson } from '../proxied-cells.ts';
import { TestGateway } from '../test-gateway.ts';

const startMs = getFixtureStartMs(10);
const at = (offsetMs: number): bigint => toNs(startMs + offsetMs);
/** A time range that contains the spans, but ends before their log records. */
const range = { from: new Date(startMs - 1_000).toISOString(), to: new Date(startMs + 1_000).toISOString() };
const isPreview = (path = ''): boolean => path.startsWith('/api/v1/deletions/found');
let setup: ProxiedCells<'a' | 'b'>;
let url: string;
/** Stores the same data as both cells together. */
let reference: TestNode;

/** Stores a span in cell a, and an exception of that span, if `type` is given, in cell b. */
async function storeTrace(trace: string, name: string, type: string | null, offsetMs = 0): Promise<void> {
  for (const { url: nodeUrl } of [setup.cells.a.node, reference])
    await sendSpans(nodeUrl, [{ trace, id: 's', name, startNs: at(offsetMs), endNs: at(offsetMs + 10) }]);
  if (type === null) return;
  const values = { 'exception.type': type };
  for (const { url: nodeUrl } of [setup.cells.b.node, reference])
    await sendLogs(nodeUrl, [{ trace, span: 's', timeNs: at(300_000 - offsetMs), body: `${type} zebra`, values }]);
}

beforeAll(async () => {
  [setup, reference] = await Promise.all([ProxiedCells.start({ a: null, b: null }), TestNode.start({ logs: 'all' })]);
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
  await storeTrace('declined', 'charge', 'CardDeclined', 1);
  await storeTrace('declined again', 'charge', 'CardDeclined', 2);
  await storeTrace('refund', 'refund', 'CardDeclined', 3);
  await storeTrace('paid', 'charge', null, 4);
});
afterEach(() => setup.clearFaults());
afterAll(() => Promise.all([setup.stop(), reference.stop()]));

test.each([
  ['/api/v1/traces/ID', false],
  ['/api/v1/traces/ID/logs', true],
  ['/jaeger/api/traces/ID', true],
  ['/tempo/api/v2/traces/ID', true],
])('%s returns the same as a single node', async (template, hasRecord) => {
  const path = template.replace('ID', deriveTraceId('declined'));
  const [actual, expected] = await Promise.all(
    [url, reference.url].map(async (base) => (await fetch(base + path)).text()),
  );
  expect(actual).toBe(expected);
  expect(actual?.includes('CardDeclined')).toBe(hasRecord);
});

test('forwards the header that requests the log records of a trace, with cells and with a single cluster', async () => {
  const gateway = await TestGateway.start({ members: [reference.url] });
  onTestFinished(() => gateway.stop());
  for (const base of [url, gateway.url])
    for (const wantsRecords of [true, false]) {
      const headers = { accept: 'application/x-protobuf', ...(wantsRecords && { [storedRecordsHeader]: '1' }) };
      const response = await fetch(`${base}/api/v1/traces/${deriveTraceId('declined')}`, { headers });
      expect(mayHaveRecords(new Uint8Array(await response.arrayBuffer()))).toBe(wantsRecords);
    }
});

async function searchByPages(base: string, q: string): Promise<string[]> {
  const traceIds: string[] = [];
  for (let after: string | null = ''; after !== null;) {
    const page: { traces: { traceId: string }[]; next: string | null } = await getJson(`${base}/api/v1/traces`, {
      q,
      ...range,
      limit: '1',
      ...(after !== '' && { after }),
    });
    traceIds.push(...page.traces.map(({ traceId }) => traceId));
    after = page.next;
  }
  return traceIds;
}

test.each([
  ['exception.type=CardDeclined', ['refund', 'declined again', 'declined']],
  ['name=charge exception.type=CardDeclined', ['declined again', 'declined']],
  ['name=charge text:zebra', ['declined again', 'declined']],
  ['name=charge -exception.type=CardDeclined', ['paid']],
])('a search and a deletion preview for %s use the joined traces', async (q, traces) => {
  const expected = traces.map(deriveTraceId);
  expect(await searchByPages(reference.url, q)).toEqual(expected);
  expect(await searchByPages(url, q)).toEqual(expected);
  for (const bounds of [{}, range]) {
    const { body } = await requestJson(url, 'POST', '/api/v1/deletions/found', { where: q, ...bounds });
    expect(body).toMatchObject({ traces: expected.length });
  }
});

test.each([1, 2])(
  'a deletion preview reports a node once if its cell skipped it in %i of 2 searches',
  async (count) => {
    const gaps = [createGap('uncopied-spans', ['n3'], 'n3 is partitioned')];
    let remaining = count;
    setup.cells.b.fault = ({ url: path }) => {
      if (!isPreview(path) || remaining === 0) return null;
      remaining -= 1;
      return { status: 200, body: { traces: 0, spans: 0, matching: 0, uncopied: ['n3'], gaps } };
    };
    const where = 'name=charge exception.type=CardDeclined';
    const { body } = await requestJson(url, 'POST', '/api/v1/deletions/found', { where });
    expect(body).toMatchObject({ complete: false, uncopied: ['b/n3'] });
    const reported = (body['gaps'] as DeletionGap[]).filter(({ reason }) => reason === 'uncopied-spans');
    expect(reported).toMatchObject([{ cell: 'b', names: ['n3'] }]);
  },
);

test.each<[DeletionGapReason, string]>([
  ['archive-unreadable', 'name=charge -exception.type=CardDeclined'],
  ['uncopied-spans', 'name=charge -exception.type=CardDeclined'],
  ['hash-key', 'name=charge exception.type=CardDeclined'],
])('a deletion is rejected if the search for records reports %s for %s', async (reason, where) => {
  let isFirstSearch = true;
  // Cell a has no records, so its response can be replaced.
  setup.cells.a.fault = ({ url: path }) => {
    if (!isPreview(path) || !isFirstSearch) return null;
    isFirstSearch = false;
    return { status: 200, body: { traces: 0, spans: 0, matching: 0, uncopied: [], gaps: [createGap(reason, [], '')] } };
  };
  expect(await requestJson(url, 'POST', '/api/v1/deletions/found', { where })).toMatchObject({ status: 409 });
});

test('a deletion is rejected if only the search for spans reports that it was affected by redaction', async () => {
  let searchCount = 0;
  const gaps = [createGap('hashed-attribute', ['to:'], '')];
  setup.cells.a.fault = ({ url: path }) =>
    isPreview(path) && (searchCount += 1) === 2
      ? { status: 200, body: { traces: 0, spans: 0, matching: 0, uncopied: [], gaps } }
      : null;
  const where = 'exception.type=CardDeclined -to:ledger';
  expect(await requestJson(url, 'POST', '/api/v1/deletions/found', { where })).toMatchObject({ status: 409 });
});

test('a deletion reports a pattern limit that only the search for spans has reached', async () => {
  let searchCount = 0;
  const gaps = [createGap('pattern-limit', ['dump'], '')];
  setup.cells.a.fault = ({ url: path }) =>
    isPreview(path) && (searchCount += 1) === 2
      ? { status: 200, body: { traces: 0, spans: 0, matching: 0, uncopied: [], gaps } }
      : null;
  const where = 'name=charge exception.type=CardDeclined';
  expect(await requestJson(url, 'POST', '/api/v1/deletions/found', { where })).toMatchObject({
    status: 200,
    body: { traces: 2, complete: false },
  });
});

test('a search for agent keywords is not expanded beyond the limit for patterns', async () => {
  const q = `tool:/${'a'.repeat(95)}/ or tool:/${'b'.repeat(95)}/`;
  expect(await searchByPages(url, q)).toEqual([]);
});

test('a deletion preview matches that of a single node for long values, long conditions and time ranges', async () => {
  // The token is beyond `limits.patternTextBytesMax`.
  const body = `${'item '.repeat(4_000)}tok_${'0a'.repeat(12)}`;
  const timing = { startNs: at(-60_000), endNs: at(-59_000) };
  for (const { url: nodeUrl } of [setup.cells.a.node, reference])
    await sendSpans(nodeUrl, [{ trace: 'long', id: 's', name: 'upload', ...timing }]);
  for (const { url: nodeUrl } of [setup.cells.b.node, reference])
    await sendLogs(nodeUrl, [{ trace: 'long', span: 's', timeNs: timing.endNs, eventName: 'dump', body }]);
  const manyTerms = Array.from({ length: 200 }, (_, n) => `user.id=${String(n).padStart(36, 'u')}`).join(' or ');
  for (const [where, traces] of [
    ['name=upload log.body=/tok_[0-9a-f]{24}/', 1],
    ['name=upload log.body!=/tok_[0-9a-f]{24}/', 0],
    [`(${manyTerms}) last:7d`, 0],
    ['last:1s', 0],
  ] as const)
    for (const base of [reference.url, url]) {
      const response = await requestJson(base, 'POST', '/api/v1/deletions/found', { where });
      expect.soft(response, where.slice(0, 50)).toMatchObject({ status: 200, body: { traces } });
    }
});

test('a TraceQL search may have more alternatives than the query language has levels of nesting', async () => {
  const names = ['refund', ...Array.from({ length: 40 }, (_, n) => `other ${n}`)];
  const q = `{ ${names.map((name) => `name = "${name}"`).join(' || ')} }`;
  const { traces } = await getJson<{ traces: { traceID: string }[] }>(`${url}/tempo/api/search`, { q });
  expect(traces.map(({ traceID }) => traceID.padStart(32, '0'))).toEqual([deriveTraceId('refund')]);
});

test('a deletion omits a trace that cannot be joined because of an unreadable file, and reports the file', async () => {
  const skippedFiles = [{ name: 'spans/a.parquet', problem: 'corrupt', reason: '' }];
  setup.cells.b.fault = ({ url: path = '' }) =>
    path.startsWith('/api/v1/traces/')
      ? { status: 503, body: { error: { code: 'unavailable', message: 'a file is corrupt', skippedFiles } } }
      : null;
  const where = 'name=charge -exception.type=CardDeclined';
  expect((await requestJson(url, 'POST', '/api/v1/deletions/found', { where })).body).toMatchObject({
    traces: 1,
    complete: false,
    gaps: expect.arrayContaining([expect.objectContaining({ names: ['spans/a.parquet'] })]) as unknown,
  });
});

test('a TraceQL search on event fields uses the joined traces', async () => {
  const q = '{ name = "refund" && event:name = "exception" && event.exception.type = "CardDeclined" }';
  const { traces } = await getJson<{ traces: { traceID: string }[] }>(`${url}/tempo/api/search`, { q });
  expect(traces.map(({ traceID }) => traceID.padStart(32, '0'))).toEqual([deriveTraceId('refund')]);
});

test('a search does not look up a trace whose span matches only one of the conditions', async () => {
  const span = { trace: 'unrelated', id: 's', name: 'list', startNs: at(5), endNs: at(6), values: { tier: 'gold' } };
  await sendSpans(setup.cells.a.node.url, [span]);
  const lookups: string[] = [];
  setup.cells.a.fault = ({ url: path = '' }) => {
    if (path.startsWith('/api/v1/traces/')) lookups.push(path);
    return null;
  };
  expect(await searchByPages(url, 'name=charge tier=gold')).toEqual([]);
  expect(lookups).toEqual([]);
});

test('a deletion removes the spans and records of the traces that match when joined, and no others', async () => {
  await storeTrace('deleted', 'sign-in', 'BadPassword');
  await storeTrace('kept', 'sign-up', 'BadPassword');
  const where = 'name=sign-in exception.type=BadPassword';
  expect(await requestJson(url, 'POST', '/api/v1/deletions', { where, confirm: 1 })).toMatchObject({ status: 200 });
  for (const [trace, status] of [
    ['deleted', 404],
    ['kept', 200],
  ] as const)
    expect((await fetch(`${url}/jaeger/api/traces/${deriveTraceId(trace)}`)).status).toBe(status);
});

test("a deletion by service and log sources selects a trace through that service's record only if the span is missing", async () => {
  await storeTrace('rated', 'chat', null);
  for (const { url: nodeUrl } of [setup.cells.b.node, reference])
    for (const trace of ['rated', 'without spans'])
      await sendLogs(nodeUrl, [{ trace, span: 's', timeNs: at(20), service: 'judge', eventName: 'score' }]);
  for (const [where, traces] of [
    ['service=judge', 1],
    [`service=judge trace:${deriveTraceId('rated')}`, 0],
    [`service=judge trace:${deriveTraceId('without spans')}`, 1],
  ] as const)
    for (const base of [reference.url, url])
      expect(
        (await requestJson(base, 'POST', '/api/v1/deletions/found?logSources=true', { where })).body,
      ).toMatchObject({ traces });
  expect((await requestJson(url, 'POST', '/api/v1/deletions/found', { where: 'service=judge' })).body).toMatchObject({
    traces: 0,
    complete: false,
  });
});

describe('a span that a failover has stored in both cells, with one log record in each', () => {
  beforeAll(async () => {
    const span = { id: 's', name: 'settle', startNs: at(30), endNs: at(40) };
    for (const [{ node }, values] of [
      [setup.cells.a, { bank: 'north' }],
      [setup.cells.b, { card: 'debit' }],
    ] as const)
      for (const { url: nodeUrl } of [node, reference]) {
        await sendSpans(
          nodeUrl,
          ['with records', 'without records'].map((trace) => ({ ...span, trace })),
        );
        await sendLogs(nodeUrl, [{ trace: 'with records', span: 's', timeNs: at(35), eventName: 'checked', values }]);
      }
  });

  test.each([
    ['name=settle -bank=north', 1],
    ['name=settle -card=debit', 1],
    ['name=settle -text:debit', 1],
    ['name=settle -(bank=north card=debit)', 1],
    ['name=settle -(-bank=north or -card=debit)', 1],
    ['name=settle -bank=south', 2],
    ['bank=north -card=debit', 0],
    ['bank=north card=debit', 1],
    ['bank=north card=credit', 0],
    ['bank=south or (name=settle bank=north card=debit)', 1],
    ['bank!=south card!=credit', 1],
  ])('a deletion by %s selects the same traces as on a single node', async (where, traces) => {
    for (const base of [reference.url, url])
      for (const bounds of [{}, range]) {
        const { body } = await requestJson(base, 'POST', '/api/v1/deletions/found', { where, ...bounds });
        expect(body, base === url ? 'gateway' : 'node').toMatchObject({ traces, complete: true });
      }
  });

  test('a deletion by a negation is rejected while a cell is gone', async () => {
    const gateway = await setup.startGateway({ a: 'write', b: 'gone' });
    const where = 'name=settle -card=debit';
    expect(await requestJson(gateway.url, 'POST', '/api/v1/deletions', { where, confirm: 2 })).toMatchObject({
      status: 409,
    });
  });
});
