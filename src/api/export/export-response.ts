/**
 * Sends an export, as a plain file or as NDJSON with progress (docs/explore.md).
 *
 * An export is a series of long queries, so it holds no view while it waits for its client. It never ends normally
 * unless it is complete: NDJSON has the verdict in its last line, and a plain file ends with a marker and an aborted
 * connection.
 */
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import {
  exportFileTypes,
  type ExportFormat,
  type ExportPartLine,
  formatIncompleteLine,
  incompleteMarker,
} from '../../common/export-stream.ts';
import { formatCount } from '../../common/format.ts';
import { formatGapHeaders } from '../../common/gap-encoding.ts';
import { isPermanentGap } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { formatScopeHeaders, type ReportScope } from '../../common/report-scope.ts';
import { formatWarningHeader } from '../../common/warning-header.ts';
import type { Clock } from '../../platform/clock.ts';
import type { TableColumn } from '../../query/export/table-encoder.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { reauthorize } from '../auth/reauthorization.ts';
import { unbufferedHeader } from '../http/compression.ts';
import { asQuorateError, buildErrorBody } from '../http/error-responses.ts';
import { createDisconnectError, ndjsonContentType } from '../http/streaming.ts';
import { markGaps } from '../query/gap-responses.ts';
import { acceptsLines, runDespiteDeletions, superviseConnection } from '../query/long-query.ts';
import { isBufferedExport } from './buffered-export.ts';
import type { ExportPart, ExportText, RunQuery } from './export-part.ts';
import { ExportSummary } from './export-summary.ts';

export interface ExportFile {
  /** Without an extension. */
  readonly name: string;
  readonly format: ExportFormat;
  readonly columns: readonly TableColumn[];
  readonly scope: ReportScope;
  /** False if the client has asked for all stored spans, so that none is missing just because it no longer exists. */
  readonly hasStart: boolean;
  readonly listParts: (run: RunQuery) => AsyncIterable<ExportPart>;
}

/** Rejects if the export fails before its first bytes, so that the error has its usual status. */
export async function sendExport(
  reply: FastifyReply,
  { reads, clock }: { readonly reads: TraceReadApi; readonly clock: Clock },
  file: ExportFile,
): Promise<FastifyReply> {
  const summary = new ExportSummary(file.scope, file);
  const response = new ExportResponse(reply, file, summary);
  const { authorizer, maxQueryMs } = reply.server.queryOptions;
  const control = { timeoutMs: maxQueryMs, signal: response.signal };
  const run: RunQuery = async (read) => {
    await reauthorize(authorizer, reply.request);
    return runDespiteDeletions(reads, control, { read, getGaps: (result) => result?.gaps ?? [] });
  };
  async function* listTexts(): AsyncGenerator<ExportText> {
    for await (const part of file.listParts(run)) {
      response.signal.throwIfAborted();
      if (file.format === 'xlsx') requireRoomInSheet(Math.max(part.minTotalRows ?? 0, summary.rows + (part.rows ?? 0)));
      summary.add(part);
      if (part.data !== undefined && part.data.length > 0) yield part.data;
    }
  }
  // One timer covers all queries, each of which can be too short to report progress.
  const tick = (): void => {
    cancelTimer = clock.after(limits.querySliceMs, tick);
    response.keepAlive();
  };
  let cancelTimer = clock.after(limits.querySliceMs, tick);
  try {
    const chunks = file.format === 'xlsx' ? listSheetChunks(listTexts(), file, summary) : listTexts();
    for await (const chunk of chunks) await response.write(chunk);
    response.end();
  } catch (error) {
    response.fail(error);
  } finally {
    cancelTimer();
  }
  // A reply is a promise that resolves once the response has been sent.
  return reply;
}

function requireRoomInSheet(rows: number): void {
  if (rows <= limits.spreadsheetRowsMax) return;
  throw new QuorateError(
    'too-large',
    `the export has more than the ${formatCount(limits.spreadsheetRowsMax)} rows that a sheet holds: narrow the query or the time range, or export CSV`,
    { limit: 'spreadsheetRowsMax' },
  );
}

/** A spreadsheet that is not complete is still a valid file, whose last row is the marker. */
async function* listSheetChunks(
  texts: AsyncGenerator<ExportText>,
  { columns, scope }: ExportFile,
  summary: ExportSummary,
): AsyncGenerator<Uint8Array> {
  // Loaded on demand, because the library would slow the start of every node.
  const { writeSpreadsheet } = await import('./spreadsheet.ts');
  const first = await texts.next();
  const failures: unknown[] = [];
  async function* listMarkedTexts(): AsyncGenerator<string> {
    try {
      if (first.done !== true) yield first.value.toString();
      for await (const text of texts) yield text.toString();
    } catch (error) {
      failures.push(error);
    }
    const { isComplete, warnings } = summary.result;
    const reason = failures.length > 0 ? 'it failed before its end.' : warnings.join(' ');
    if (failures.length > 0 || !isComplete) yield `${JSON.stringify([`${incompleteMarker} ${reason}`])}\n`;
  }
  yield* writeSpreadsheet(listMarkedTexts(), columns, scope.timeZone);
  if (failures.length > 0) throw failures[0];
}

class ExportResponse {
  readonly #reply: FastifyReply;
  readonly #file: ExportFile;
  readonly #summary: ExportSummary;
  readonly #isNdjson: boolean;
  readonly #stream = new PassThrough();
  readonly #controller = new AbortController();
  #hasStarted = false;

  constructor(reply: FastifyReply, file: ExportFile, summary: ExportSummary) {
    this.#reply = reply;
    this.#file = file;
    this.#summary = summary;
    this.#isNdjson = acceptsLines(reply);
    this.#audit('interrupted');
    const onClose = (): void => this.#controller.abort(createDisconnectError());
    if (reply.raw.closed) onClose();
    reply.raw.once('close', onClose);
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** The audit record is written when the connection closes, which can happen at any time. */
  #audit(outcome: 'complete' | 'incomplete' | 'interrupted'): void {
    this.#reply.request.outcome = { export: outcome, rows: this.#summary.rows };
  }

  keepAlive(): void {
    superviseConnection(this.#reply, this.#controller);
    if (this.#isNdjson && !this.signal.aborted && !this.#stream.writableNeedDrain) this.#sendPart({});
  }

  /** Resolves once the client can take more. */
  async write(chunk: ExportText | Uint8Array): Promise<void> {
    this.signal.throwIfAborted();
    this.#audit('interrupted');
    if (!this.#isNdjson) this.#send(chunk);
    else if (this.#file.format === 'xlsx') this.#sendPart({ base64: Buffer.from(chunk).toString('base64') });
    else this.#sendPart({ data: chunk.toString() });
    if (this.#stream.writableNeedDrain) await once(this.#stream, 'drain', { signal: this.signal });
  }

  end(): void {
    const { result, gaps } = this.#summary;
    this.#audit(result.isComplete ? 'complete' : 'incomplete');
    if (this.#isNdjson) return this.#sendLast(`${JSON.stringify(result)}\n`);
    const { raw } = this.#reply;
    // Fastify has fixed the headers of a stream even if it has not sent them, so only a trailer is sure to arrive.
    raw.addTrailers({ ...formatGapHeaders(gaps), ...formatWarningHeader(result.warnings) });
    if (!raw.headersSent) this.#setHeaders();
    if (result.isComplete) return this.#sendLast('');
    const reason = result.warnings.join(' ');
    const code = gaps.every(isPermanentGap) ? 'expired' : 'unavailable';
    this.#abort(new QuorateError(code, `the export is incomplete. ${reason}`), reason);
  }

  /** Throws the error if the response has not started. */
  fail(cause: unknown): void {
    const error: unknown = this.signal.aborted ? this.signal.reason : cause;
    if (!this.#hasStarted) throw error;
    const { server, request } = this.#reply;
    const quorateError = asQuorateError(error, server.queryOptions.logger);
    if (this.#isNdjson) this.#sendLast(`${JSON.stringify(buildErrorBody(quorateError, request.span))}\n`);
    else this.#abort(quorateError, quorateError.message);
  }

  #sendPart(part: Pick<ExportPartLine, 'data' | 'base64'>): void {
    const { fraction, rows } = this.#summary;
    this.#send(`${JSON.stringify({ isPart: true, progress: { fraction, rows }, ...part } satisfies ExportPartLine)}\n`);
  }

  /** Reports what is known so far. */
  #setHeaders(): void {
    const { gaps, result } = this.#summary;
    markGaps(this.#reply, gaps);
    void this.#reply.headers({ ...formatScopeHeaders(result.scope), ...formatWarningHeader(result.warnings) });
  }

  #send(chunk: string | Uint8Array): void {
    if (!this.#hasStarted) {
      const { name, format } = this.#file;
      const { extension, contentType } = exportFileTypes[format];
      if (!this.#isNdjson)
        void this.#reply.header('content-disposition', `attachment; filename="${name}.${extension}"`);
      this.#setHeaders();
      // A compressor would hold back the progress, or the marker of an incomplete file.
      void this.#reply
        .type(this.#isNdjson ? ndjsonContentType : contentType)
        .header(unbufferedHeader, 'no')
        .send(this.#stream);
    }
    this.#hasStarted = true;
    this.#stream.write(chunk);
  }

  #sendLast(text: string): void {
    this.#send(text);
    this.#stream.end();
  }

  /** Closes the connection after the marker, without the chunk that ends a response. */
  #abort(error: QuorateError, reason: string): void {
    const { raw } = this.#reply;
    this.#send(this.#file.format === 'xlsx' ? '' : formatIncompleteLine(reason));
    // Nothing has been sent, so the error can still be the response.
    if (isBufferedExport(this.#reply)) return void this.#stream.on('error', () => undefined).destroy(error);
    // This listener precedes that of the pipe, which would end the response.
    this.#stream.prependOnceListener('end', () => {
      // A corked response holds back its last chunks, which closing the socket would discard.
      while (raw.writableCorked > 0) raw.uncork();
      raw.socket?.destroySoon();
    });
    this.#stream.end();
  }
}
