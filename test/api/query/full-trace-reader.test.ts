/** Log records are joined to their spans across the pages of a lookup. */
import { expect, onTestFinished, test } from 'vitest';
import { encodeV1Traces } from '../../../src/api/jaeger/v1-response.ts';
import { FullTraceReader } from '../../../src/api/query/full-trace-reader.ts';
import type { Gap } from '../../../src/common/gaps.ts';
import { type Limits, limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { type DecodedSpan, decodeTrace } from '../../../src/otlp/read-trace.ts';
import { synchronousExecutor } from '../../../src/platform/executor.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { buildLogsExport, type JsonLogRecord, type PlainAttributes, toKeyValues } from '../../support/json-logs.ts';
import { deriveSpanId, deriveTraceId } from '../../support/json-spans.ts';
import { StoreCluster } from '../../service/store-cluster.ts';

const encode = (document: object, signal: 'traces' | 'logs'): Uint8Array =>
  decodeJsonExport(Buffer.from(JSON.stringify(document)), limits, signal).request;

/** Either a span with its exception events, or a log record. */
type Export = { readonly id: string; readonly exceptions?: readonly PlainAttributes[] } | JsonLogRecord;

/** Stores each export in its own block, and reads the trace with one block per page. */
async function readJoined(
  exports: readonly Export[],
): Promise<{ readonly pageCount: number; readonly spans: DecodedSpan[] }> {
  const tuning: Partial<Limits> = { lookupBlocksMax: 1 };
  const cluster = new StoreCluster({ logVerifyBytes: 1, tuning });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  const store = cluster.nodes[0].runningStore;
  const read = async (): Promise<{ readonly pageCount: number; readonly spans: DecodedSpan[] }> => {
    for (const item of exports) {
      if (!('id' in item)) await store.writeLogs?.(encode(buildLogsExport([{ trace: 't', ...item }]), 'logs'));
      else {
        const events = item.exceptions?.map((values) => ({ name: 'exception', attributes: toKeyValues(values) }));
        const span = { traceId: deriveTraceId('t'), spanId: deriveSpanId(item.id), name: item.id, events };
        await store.write(encode({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }, 'traces'));
      }
    }
    const pages: DecodedSpan[][] = [];
    for await (const page of (await FullTraceReader.open(store, deriveTraceId('t'), null))?.readPages() ?? [])
      pages.push(decodeTrace(page));
    return { pageCount: pages.length, spans: pages.flat() };
  };
  return cluster.scheduler.complete(read());
}

/** Serves every trace as two empty pages. The archive is unavailable for `failedPage`. */
const createTwoPageSource = (failedPage?: number): Parameters<typeof FullTraceReader.open>[0] => ({
  executor: synchronousExecutor,
  read: async (_traceId, _consistency, options) => ({
    ...{ applied: asIndex(1), mode: 'cp', consistency: 'linearizable' },
    ...{ trace: new Uint8Array(0), base: asIndex(0), release: () => undefined },
    next: options?.after == null ? { origin: null, index: asIndex(1) } : null,
    gaps: failedPage === (options?.after?.index ?? 0) ? [{ kind: 'archive-unreachable' }] : [],
  }),
});

test.each([0, 1])('open warns and openComplete fails if the archive is down for page %i', async (failedPage) => {
  const reads = createTwoPageSource(failedPage);
  const readAll = async (method: 'open' | 'openComplete'): Promise<readonly Gap[] | undefined> => {
    const reader = await FullTraceReader[method](reads, deriveTraceId('t'), null);
    for await (const page of reader?.readPages() ?? []) expect(page).toHaveLength(0);
    return reader?.gaps;
  };
  expect(await readAll('open')).toEqual([{ kind: 'archive-unreachable' }]);
  await expect(readAll('openComplete')).rejects.toMatchObject({ code: 'unavailable' });
});

test('warns once that part of a trace has expired', async () => {
  const span = { traceId: deriveTraceId('t'), spanId: deriveSpanId('a') };
  const trace = encode({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }, 'traces');
  const source = createTwoPageSource();
  const reader = await FullTraceReader.openComplete(
    {
      ...source,
      read: async (...request) => ({ ...(await source.read(...request)), trace, gaps: [{ kind: 'expired' }] }),
    },
    span.traceId,
    null,
  );
  const hasWarningByPage: boolean[] = [];
  for await (const page of reader?.readPagesWithWarnings('warnings') ?? [])
    hasWarningByPage.push(Buffer.from(page).includes('has expired'));
  expect(hasWarningByPage).toEqual([true, false]);
});

test('joins records from earlier and later pages once, in the order of their times', async () => {
  const late = { span: 'a', eventName: 'late', timeNs: 9n };
  const { pageCount, spans } = await readJoined([
    late,
    { id: 'a' },
    { span: 'lost', eventName: 'orphan', timeNs: 3n },
    { id: 'b' },
    { span: 'a', eventName: 'early', timeNs: 2n },
    late,
  ]);
  expect(pageCount).toBe(6);
  expect(spans.map(({ name, events }) => [name, ...events.map((event) => event.name)])).toEqual([
    ['a', 'early', 'late'],
    ['b'],
    ['missing span', 'orphan'],
  ]);
});

test('an exception sent as both a span event and a log record appears once, with the body of the record', async () => {
  const declined = { 'exception.type': 'Declined', 'exception.message': 'no funds' };
  const timeout = { 'exception.type': 'Timeout' };
  const { spans } = await readJoined([
    { id: 'a', exceptions: [timeout, declined] },
    { span: 'a', values: declined, body: 'first attempt', timeNs: 1n },
    { span: 'a', values: declined, body: 'second attempt', timeNs: 2n },
  ]);
  expect(spans.flatMap(({ events }) => events.map(({ attributes }) => Object.fromEntries(attributes)))).toEqual([
    timeout,
    { ...declined, 'log.body': 'first attempt' },
    { ...declined, 'log.body': 'second attempt' },
  ]);
});

test('open warns and openComplete fails if the log records of a trace exceed the memory limit', async () => {
  const { joinedRecordBytesMax } = limits;
  onTestFinished(() => void Object.assign(limits, { joinedRecordBytesMax }));
  // Even an empty page exceeds this limit.
  Object.assign(limits, { joinedRecordBytesMax: -1 });
  const reads = createTwoPageSource();
  const traceId = deriveTraceId('t');
  const traces = [{ traceId, trace: await FullTraceReader.open(reads, traceId, null) }];
  const toChunks = async function* (): AsyncGenerator<string, void, void> {
    yield '';
  };
  const chunks = encodeV1Traces(traces, { isRaw: false, isPretty: false, warning: null }, { toChunks });
  let body = '';
  for await (const chunk of chunks) body += chunk;
  expect(body).toContain('too many log records');
  await expect(FullTraceReader.openComplete(reads, traceId, null)).rejects.toMatchObject({ code: 'too-large' });
});
