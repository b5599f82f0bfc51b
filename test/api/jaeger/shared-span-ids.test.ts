/**
 * If a client and a server span share an ID, as in Zipkin, the Jaeger APIs give the server span a new ID. The new IDs
 * must be unique across all the pages in which a large trace is read.
 */
import { expect, test } from 'vitest';
import { jaegerRequests } from '../../../src/api/jaeger/grpc-messages.ts';
import { jaegerMethods } from '../../../src/api/jaeger/grpc-methods.ts';
import { V1TraceEncoder } from '../../../src/api/jaeger/v1-trace.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { decodeTrace } from '../../../src/otlp/read-trace.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { synchronousExecutor as executor } from '../../../src/platform/executor.ts';
import { realClock as clock } from '../../../src/platform/real/clock.ts';
import type { TraceReadApi } from '../../../src/service/trace-store.ts';

const traceId = 'ab'.repeat(16);
/** Each page has a client and a server span. The last page repeats the first, as after a retry. */
const pages = ['a', 'b', '1', 'a'].map((id) => {
  const spans = [3, 2].map((kind) => ({ traceId, spanId: id.padStart(16, '0'), kind }));
  const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] });
  return decodeJsonExport(Buffer.from(body), limits).request;
});

test('the v1 API gives each span of a trace with several pages its own ID', () => {
  const encoder = new V1TraceEncoder(traceId, { isRaw: false, isPretty: false, isSinglePage: false });
  const chunks = pages.flatMap((page) => [...encoder.encodePage(page)]);
  const spans = JSON.parse(`[${chunks.join('')}]`) as { readonly spanID: string }[];
  expect(new Set(spans.map(({ spanID }) => spanID)).size).toBe(6);
});

test('the gRPC API gives each span of a trace with several pages its own ID', async () => {
  const read = async (_id: unknown, _consistency: unknown, { after = 0 }: { readonly after?: number }) => ({
    trace: pages[after],
    next: after + 1 < pages.length ? after + 1 : null,
    gaps: [],
    release: () => undefined,
  });
  const reads = { read, executor } as unknown as TraceReadApi;
  const request = writeObject(jaegerRequests.queryTrace, { traceId });
  const messages = jaegerMethods.get('/jaeger.api_v3.QueryService/GetTrace')?.(request, reads, {
    clock,
    executor,
    reportGaps: () => undefined,
  });
  const ids = new Set<string>();
  for await (const message of messages ?? []) for (const { spanId } of decodeTrace(message)) ids.add(spanId);
  expect(ids.size).toBe(6);
});
