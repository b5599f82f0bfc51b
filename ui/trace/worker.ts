/**
 * Web worker that loads a trace: fetches its pages, decodes them into columns, and keeps the bytes to serve requests
 * for individual spans. It posts a partial trace early, so that the first rows appear quickly.
 *
 * A log record can be on any page, so a trace with log records is decoded again after the last page, once they have
 * been joined to their spans. Joining preserves span order, so span indexes in the partial trace remain valid.
 */
import { mayHaveRecords, storedRecordsHeader } from '../../src/otlp/logs/stored-record.ts';
import { getErrorMessage, sendRequest, setAuthToken, setTenant } from '../api.ts';
import { buildAgentRun, runToCompletion } from './agents/build-run.ts';
import { decodeSpanDetails } from './span-details.ts';
import { createSpanFinder } from './find-spans.ts';
import type { WorkerQuery, WorkerRequest, WorkerResponse, WorkerResults, TraceResponses } from './worker-protocol.ts';
import { analyzeTrace } from './analyze-trace.ts';
import { getTraceTitle } from './trace-title.ts';
import { SpanColumnTable } from './span-columns.ts';

interface WorkerGlobal {
  isListening?: true;
  addEventListener(type: 'message', listener: (event: MessageEvent<WorkerRequest>) => void): void;
  postMessage(response: WorkerResponse, transfer?: readonly Transferable[]): void;
}
const workerGlobal = globalThis as unknown as WorkerGlobal;
let columns = new SpanColumnTable();
let findSpans = createSpanFinder(columns);
/** The partial trace is posted once this many spans have been decoded. */
const firstBatchSpanCount = 1_000;
/** Concatenated, the pages form one protobuf message with all spans. */
let pages: Uint8Array<ArrayBuffer>[] = [];

// The joiner's chunk imports this module, and WebKit can then evaluate the entry point of a worker a second time.
if (!workerGlobal.isListening)
  workerGlobal.addEventListener('message', ({ data }) => {
    if (data.kind === 'open') {
      setAuthToken(data.token);
      setTenant(data.tenant);
      void loadTrace(data.path);
    } else workerGlobal.postMessage({ kind: 'result', requestId: data.requestId, result: runQuery(data) });
  });
workerGlobal.isListening = true;

function runQuery(query: WorkerQuery): WorkerResults[keyof WorkerResults] {
  if (query.kind === 'details') return decodeSpanDetails(columns, query.span);
  if (query.kind === 'find') return findSpans(query.text);
  return query.kind === 'agents' ? buildAgentRun(columns, query.maxBytes) : new Blob(pages);
}

async function loadTrace(firstPath: string): Promise<void> {
  const pageHeaders: Record<string, string>[] = [];
  const source = { pageHeaders, requestedAtMs: Date.now() };
  try {
    let hasSentFirstBatch = false;
    let hasLogRecords = false;
    const decodePage = (page: Uint8Array): void => {
      // Post once with the first rows, and once more when the trace is complete.
      for (const _ of columns.addIncrementally(page))
        if (!hasSentFirstBatch && columns.count >= firstBatchSpanCount) {
          hasSentFirstBatch = true;
          postTrace(source, false);
        }
    };
    let pendingPage = fetchPage(firstPath);
    for (;;) {
      const { headers, bytes, next } = await pendingPage;
      // Prefetch the next page while decoding this one.
      if (next !== null) pendingPage = fetchPage(next);
      pages.push(bytes);
      pageHeaders.push(Object.fromEntries(headers));
      hasLogRecords ||= mayHaveRecords(bytes);
      if (!hasLogRecords) decodePage(bytes);
      if (next !== null) continue;
      if (hasLogRecords) {
        const { joinRecords } = await import('../../src/otlp/logs/record-joiner.ts');
        pages = runToCompletion(joinRecords(pages)) as Uint8Array<ArrayBuffer>[];
        columns = new SpanColumnTable();
        findSpans = createSpanFinder(columns);
        for (const page of pages) decodePage(page);
      }
      postTrace(source, true);
      return;
    }
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : 'unknown';
    workerGlobal.postMessage({ kind: 'failed', code, message: getErrorMessage(error) });
  }
}

interface FetchedPage {
  readonly headers: Headers;
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** The path of the next page, or null on the last page. */
  readonly next: string | null;
}

async function fetchPage(pagePath: string): Promise<FetchedPage> {
  const response = await sendRequest(pagePath, {
    headers: { accept: 'application/x-protobuf', [storedRecordsHeader]: '1' },
  });
  const { headers } = response;
  const bytes = new Uint8Array(await response.arrayBuffer());
  return {
    headers,
    bytes,
    next: /<([^>]+)>; rel="next"/.exec(headers.get('link') ?? '')?.[1] ?? null,
  };
}

function postTrace(source: TraceResponses, isComplete: boolean): void {
  const analysis = analyzeTrace(columns, source, isComplete);
  const loaded = { ...analysis, title: getTraceTitle(analysis.trace, columns) };
  const fields: unknown[] = Object.values({ ...loaded.trace, ...loaded.path });
  const buffers = fields.flatMap((value) => (ArrayBuffer.isView(value) ? [value.buffer as ArrayBuffer] : []));
  workerGlobal.postMessage(loaded, buffers);
}
