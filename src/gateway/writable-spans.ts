/**
 * Enforces a client's `writes` list: the services whose spans it may send. The nodes cannot do so if they run without
 * `--auth`, or if they see only the gateway's token. `LogSender` enforces the list for log records.
 */
import type { ServerMetrics } from '../api/metrics/server-metrics.ts';
import type { Acknowledgement, ExportingClient } from '../api/otlp/ingest-pipeline.ts';
import { badRequest } from '../common/errors.ts';
import type { ClientLimits } from '../common/limits.ts';
import { walkExport } from '../otlp/walk.ts';
import { WireError } from '../otlp/wire.ts';
import type { Executor } from '../platform/executor.ts';
import { createSplitLimits, extractSpans, runExportJob } from './split-export.ts';

type WriteSpans = (request: Uint8Array, client: ExportingClient) => Promise<Acknowledgement>;

export interface WritableSpansOptions {
  readonly executor: Pick<Executor, 'run'>;
  readonly metrics: Pick<ServerMetrics, 'countSpans'>;
  readonly limits: Pick<ClientLimits, 'spansPerRequestMax'>;
}

/** Wraps `write` so that it receives only the spans that the client may write. The others are reported as rejected. */
export function withWritableSpans(write: WriteSpans, { executor, metrics, limits }: WritableSpansOptions): WriteSpans {
  return async (request, client) => {
    if (client.writableServices === undefined) return write(request, client);
    const job = walkExport(request, createSplitLimits(limits, client));
    const walked = await runExportJob(executor, request, job).catch((error: unknown) => {
      throw error instanceof WireError
        ? badRequest(`the request is malformed, or contains logs or metrics instead of traces: ${error.message}`)
        : error;
    });
    const { count, firstMessage, countsByReason } = walked.rejected;
    if (firstMessage === null) return write(request, client);
    const rows = Array.from({ length: walked.spanCount }, (_, row) => row);
    // Forward the export even if every span was rejected, because only a node can report the durability mode.
    const part = await runExportJob(executor, request, extractSpans(request, walked, rows));
    const { mode, rejectedSpans, message } = await write(part, client);
    metrics.countSpans(0, countsByReason);
    return {
      mode,
      rejectedSpans: rejectedSpans + count,
      message: message === '' ? firstMessage : `${firstMessage}; ${message}`,
    };
  };
}
