/**
 * Forwards log exports from the gateway to the nodes. Nodes always receive an ExportLogsServiceRequest on `/v1/logs`.
 *
 * An export is passed on unchanged unless the gateway must select its records (`--logs events`, or the client's
 * `writes` list) or route them by trace ID. In those cases it is split like an export of spans. Records keep their
 * bytes, so the nodes apply their own limits, and equal records stay in one part, so the nodes can number them.
 */
import type { ServerMetrics } from '../api/metrics/server-metrics.ts';
import type { Acknowledgement, ClientAcknowledgement, ExportingClient } from '../api/otlp/ingest-pipeline.ts';
import { badRequest, QuorateError } from '../common/errors.ts';
import type { ClientLimits } from '../common/limits.ts';
import { droppedRecordsHeader, type LogPolicy } from '../common/log-policy.ts';
import { type TranslatedLogs, locateLogs } from '../otlp/logs/translate-logs.ts';
import { WireError } from '../otlp/wire.ts';
import type { Clock } from '../platform/clock.ts';
import type { Executor } from '../platform/executor.ts';
import type { Destination, ExportSender } from './export-sender.ts';
import { createSplitLimits, extractSpans, runExportJob } from './split-export.ts';
import type { TraceRouter } from './trace-router.ts';
import { awaitAllParts } from './upstream-errors.ts';

export interface LogSenderOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly executor: Pick<Executor, 'run'>;
  readonly metrics: Pick<ServerMetrics, 'countLogRecords'>;
  readonly limits: Pick<ClientLimits, 'spansPerRequestMax'>;
  /** The gateway's `--logs` policy, which selects the records to send. The nodes then apply their own policy. */
  readonly policy: Exclude<LogPolicy, 'off'>;
  /** The destination of exports that are not routed by trace ID. */
  readonly defaultDestination: Destination;
  readonly sender: Pick<ExportSender, 'sendLogs'>;
  /** Routes by trace ID across cells. Null if the gateway serves a single cluster (`--members`). */
  readonly router: Pick<TraceRouter, 'isRequired' | 'needsWholeTraces' | 'route'> | null;
  /** Sends the whole export to `--logs-to`. Null if there is no log backend. */
  readonly forward: ((logs: Uint8Array) => Promise<Omit<Acknowledgement, 'mode'>>) | null;
}

export class LogSender {
  readonly #options: LogSenderOptions;

  constructor(options: LogSenderOptions) {
    this.#options = options;
  }

  /** Resolves once every destination has acknowledged the export. */
  readonly write = async (logs: Uint8Array, client: ExportingClient): Promise<ClientAcknowledgement> => {
    const { forward } = this.#options;
    if (forward === null) return this.#store(logs, client);
    const stored = this.#store(logs, client).catch((error: unknown) => {
      // Nodes with `--logs off` leave all records to the log backend.
      if (error instanceof QuorateError && error.code === 'no-such-path') return null;
      throw error;
    });
    const forwarded = forward(logs);
    await awaitAllParts([stored, forwarded]);
    // The log backend has received every record, so only those that it rejects are reported as rejected.
    const result = await stored;
    return { ...(result && { mode: result.mode, unstoredRecords: result.rejectedSpans }), ...(await forwarded) };
  };

  async #store(logs: Uint8Array, client: ExportingClient): Promise<Acknowledgement> {
    const { defaultDestination, executor, metrics, policy, sender } = this.#options;
    const router = this.#options.router?.isRequired === true ? this.#options.router : null;
    const selectsAll = policy === 'all' && client.writableServices === undefined;
    if (router === null && selectsAll) return sender.sendLogs(defaultDestination, logs, client);
    const { request, walked, unselected } = await this.#locate(logs, client);
    const { count: invalidCount, firstMessage, countsByReason } = walked.rejected;
    // The nodes may have a higher limit, but a record outside its trace's cell could expire before that trace.
    if (selectsAll && countsByReason.has('spans-per-request') && router?.needsWholeTraces !== true)
      return sender.sendLogs(defaultDestination, logs, client);
    const omittedCount = invalidCount + unselected.count;
    if (omittedCount === 0 && (router === null || walked.spanCount === 0))
      return sender.sendLogs(defaultDestination, logs, client);

    let unreportedCount = unselected.tracedCount;
    const sendPart = async (
      part: Uint8Array,
      destination: Destination,
      onProgress?: () => void,
    ): Promise<Acknowledgement> => {
      const accessHeaders = { ...client.accessHeaders, [droppedRecordsHeader]: String(unreportedCount) };
      unreportedCount = 0;
      const acknowledgement = await sender.sendLogs(destination, part, { ...client, accessHeaders }, onProgress);
      // Record positions in the node's message refer to this part, not to the client's export, so remove them.
      return { ...acknowledgement, message: acknowledgement.message.replaceAll(/\blog record \d+/g, 'a log record') };
    };
    const rows = Array.from({ length: walked.spanCount }, (_, row) => row);
    // An empty part is sent too, because only a node can report the durability mode and whether it accepts logs.
    const acknowledgement =
      router === null || rows.length === 0
        ? await sendPart(await runExportJob(executor, request, extractSpans(request, walked, rows)), defaultDestination)
        : await router.route(
            request,
            { ...walked, rejected: { ...walked.rejected, count: omittedCount } },
            (part, cell, _isFailover, onProgress) => sendPart(part, cell, onProgress),
          );
    metrics.countLogRecords(0, new Map([...countsByReason, ['not-selected', unselected.count]]));
    const messages = [firstMessage, acknowledgement.message, unselected.firstMessage];
    return {
      mode: acknowledgement.mode,
      rejectedSpans: acknowledgement.rejectedSpans + omittedCount,
      message: messages.filter((message) => message !== null && message !== '').join('; '),
    };
  }

  async #locate(logs: Uint8Array, client: ExportingClient): Promise<TranslatedLogs> {
    const { clock, executor, limits, policy } = this.#options;
    const job = locateLogs(logs, {
      policy,
      limits: createSplitLimits(limits, client),
      deletedTraces: null,
      receivedAtMs: clock.nowMs(),
      whereToSetLogsFlag: 'the gateway and the nodes',
    });
    try {
      return await runExportJob(executor, logs, job);
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      throw badRequest(`the request is malformed, or contains traces or metrics instead of logs: ${error.message}`);
    }
  }
}
