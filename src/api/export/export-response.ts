/**
 * Sends an export, as a plain file or as NDJSON with progress (docs/export.md).
 *
 * An export is a series of long queries, so it holds no view while it waits for its client. It never ends normally
 * unless it is complete: NDJSON has the verdict in its last line, and a plain file ends with a marker and an aborted
 * connection.
 */
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { type ExportPartLine, type ExportResult, formatIncompleteLine } from '../../common/export-stream.ts';
import { formatGapFields } from '../../common/gap-encoding.ts';
import { describeGaps, type Gap, isPermanentGap, mergeGaps } from '../../common/gaps.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { reauthorize } from '../auth/reauthorization.ts';
import { unbufferedHeader } from '../http/compression.ts';
import { asQuorateError, buildErrorBody } from '../http/error-responses.ts';
import { createDisconnectError, ndjsonContentType } from '../http/streaming.ts';
import { acceptsLines, superviseConnection } from '../query/long-query.ts';

/** Runs one long query of an export. `read` is called again if a deletion makes its snapshot stale. */
export type RunQuery = <Result>(read: (reads: TraceReadApi) => Promise<Result>) => Promise<Result>;

export interface ExportPart {
  /** Whole lines. */
  readonly data: string;
  readonly rows: number;
  /** The share of the export that is done after this part. */
  readonly fraction: number;
  readonly gaps?: readonly Gap[];
  /** Caveats that do not make the export incomplete. Repetitions are dropped. */
  readonly warnings?: readonly string[];
}

export interface ExportFile {
  readonly name: string;
  readonly contentType: string;
  /** Whether the client has asked for all stored spans, so that none is missing just because older ones have expired. */
  readonly isUnbounded: boolean;
  readonly listParts: (run: RunQuery) => AsyncIterable<ExportPart>;
}

/** Rejects if the export fails before its first bytes, so that the error has its usual status. */
export async function sendExport(reply: FastifyReply, reads: TraceReadApi, file: ExportFile): Promise<FastifyReply> {
  const response = new ExportResponse(reply, file);
  const { authorizer, maxQueryMs } = reply.server.queryOptions;
  const control = { timeoutMs: maxQueryMs, signal: response.signal, onProgress: () => response.keepAlive() };
  const run: RunQuery = async (read) => {
    await reauthorize(authorizer, reply.request);
    return reads.runLong(control, read);
  };
  let gaps: readonly Gap[] = [];
  const warnings = new Set<string>();
  try {
    for await (const part of file.listParts(run)) {
      gaps = mergeGaps(gaps, part.gaps ?? []);
      for (const warning of part.warnings ?? []) warnings.add(warning);
      await response.write(part);
    }
    const isComplete = gaps.every((gap) => file.isUnbounded && isPermanentGap(gap));
    const allWarnings = [...new Set([...describeGaps(gaps, 'time range'), ...warnings])];
    response.end({ isComplete, warnings: allWarnings, gaps: formatGapFields(gaps).gaps });
  } catch (error) {
    response.fail(error);
  }
  // A reply is a promise that resolves once the response has been sent.
  return reply;
}

class ExportResponse {
  readonly #reply: FastifyReply;
  readonly #file: ExportFile;
  readonly #isNdjson: boolean;
  readonly #stream = new PassThrough();
  readonly #controller = new AbortController();
  #progress = { fraction: 0, rows: 0 };
  #hasStarted = false;

  constructor(reply: FastifyReply, file: ExportFile) {
    this.#reply = reply;
    this.#file = file;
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
    this.#reply.request.outcome = { export: outcome, rows: this.#progress.rows };
  }

  keepAlive(): void {
    superviseConnection(this.#reply, this.#controller);
    if (this.#isNdjson && !this.signal.aborted && !this.#stream.writableNeedDrain) this.#sendPart({});
  }

  /** Resolves once the client can take more. */
  async write({ data, rows, fraction }: ExportPart): Promise<void> {
    this.signal.throwIfAborted();
    if (data === '') return;
    // The figure is rounded, as that of a long query is.
    this.#progress = { fraction: Math.min(0.99, Math.floor(100 * fraction) / 100), rows: this.#progress.rows + rows };
    this.#audit('interrupted');
    if (this.#isNdjson) this.#sendPart({ data });
    else this.#send(data);
    if (this.#stream.writableNeedDrain) await once(this.#stream, 'drain', { signal: this.signal });
  }

  end(result: Omit<ExportResult, 'rows'>): void {
    this.#audit(result.isComplete ? 'complete' : 'incomplete');
    if (this.#isNdjson) this.#sendLast(`${JSON.stringify({ rows: this.#progress.rows, ...result })}\n`);
    else if (result.isComplete) this.#sendLast('');
    else this.#abort(result.warnings.join(' '));
  }

  /** Throws the error if the response has not started. */
  fail(cause: unknown): void {
    const error: unknown = this.signal.aborted ? this.signal.reason : cause;
    if (!this.#hasStarted) throw error;
    const { server, request } = this.#reply;
    const quorateError = asQuorateError(error, server.queryOptions.logger);
    if (this.#isNdjson) this.#sendLast(`${JSON.stringify(buildErrorBody(quorateError, request.span))}\n`);
    else this.#abort(quorateError.message);
  }

  #sendPart(part: Pick<ExportPartLine, 'data'>): void {
    this.#send(`${JSON.stringify({ isPart: true, progress: this.#progress, ...part } satisfies ExportPartLine)}\n`);
  }

  #send(text: string): void {
    if (!this.#hasStarted) {
      const { name, contentType } = this.#file;
      if (!this.#isNdjson) void this.#reply.header('content-disposition', `attachment; filename="${name}"`);
      // A compressor would hold back the progress, or the marker of an incomplete file.
      void this.#reply
        .type(this.#isNdjson ? ndjsonContentType : contentType)
        .header(unbufferedHeader, 'no')
        .send(this.#stream);
    }
    this.#hasStarted = true;
    this.#stream.write(text);
  }

  #sendLast(text: string): void {
    this.#send(text);
    this.#stream.end();
  }

  /** Closes the connection after the marker, without the chunk that ends a response. */
  #abort(reason: string): void {
    const { raw } = this.#reply;
    this.#send(formatIncompleteLine(reason));
    // This listener precedes that of the pipe, which would end the response.
    this.#stream.prependOnceListener('end', () => raw.socket?.destroySoon());
    this.#stream.end();
  }
}
