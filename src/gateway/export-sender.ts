/**
 * Takes the place of a node's store in the ingest path, and sends each export to a cluster. The export has already been
 * decompressed and converted, so members always receive plain protobuf, the format that is cheapest for them.
 */
import { buffer } from 'node:stream/consumers';
import type { Acknowledgement, ExportingClient } from '../api/otlp/ingest-pipeline.ts';
import { failoverHeader } from '../api/auth/authorizer.ts';
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { routingHeader } from '../common/routing-history.ts';
import type { Signal } from '../otlp/constants.ts';
import { getContentType, decodeExportResponse } from '../otlp/responses.ts';
import type { Clock } from '../platform/clock.ts';
import { IdleTimer } from '../platform/timers.ts';
import type { CellPool } from './cells.ts';
import { getUpstreamCredentials } from './credentials.ts';
import { ExportBatcher } from './export-batcher.ts';
import { toLogsUnsupportedError, toNodeError } from './upstream-errors.ts';
import type { RoutedCell, TraceRouter } from './trace-router.ts';

/** A specific cell, or the set of all cells. */
export type Destination = Pick<CellPool, 'request'>;

type ForwardedClient = Pick<ExportingClient, 'authorization' | 'accessHeaders'>;

interface OutgoingExport {
  readonly signal: Signal;
  readonly request: Uint8Array;
  readonly onProgress: (() => void) | undefined;
}

export interface ExportSenderOptions {
  readonly clock: Clock;
  /** The gateway's token, or null if it has none. Clients have already been authorized by the gateway. */
  readonly token: string | null;
  readonly cells: Destination;
  /** Absent with `--members`. */
  readonly router?: Pick<TraceRouter, 'layout' | 'placeExport' | 'write'>;
}

export class ExportSender {
  readonly #options: ExportSenderOptions;
  /** Keyed by destination, and then by the client's credentials, its tenant, and the failover flag. */
  readonly #batchers = new WeakMap<Destination, Map<string, ExportBatcher>>();
  /** For each cell, a destination that tries that cell first. */
  readonly #hedgedDestinations = new WeakMap<RoutedCell, Destination>();

  constructor(options: ExportSenderOptions) {
    this.#options = options;
  }

  /** Resolves with the acknowledgement of a member. */
  async write(request: Uint8Array, client: ExportingClient): Promise<Acknowledgement> {
    const { cells, router } = this.#options;
    if (router === undefined) return this.#getBatcher(cells, client, false).write(request);
    const acknowledgement = await router.write(request, (part, cell, isFailover, onProgress) =>
      this.#getBatcher(cell, client, isFailover).write(part, onProgress),
    );
    if (acknowledgement !== null) return acknowledgement;
    const { cell, isFailover } = router.placeExport(request);
    const destination = this.#hedgedDestinations.getOrInsertComputed(cell, () => ({
      request: (batch) => cells.request(batch, cell),
    }));
    return this.#getBatcher(destination, client, isFailover).write(request);
  }

  /** Sends an ExportLogsServiceRequest. Logs are not batched, because nodes usually accept only part of an export. */
  sendLogs(
    destination: Destination,
    logs: Uint8Array,
    client: ExportingClient,
    onProgress?: () => void,
  ): Promise<Acknowledgement> {
    return this.#send(destination, { signal: 'logs', request: logs, onProgress }, client, false);
  }

  #getBatcher(
    destination: Destination,
    { authorization, accessHeaders }: ForwardedClient,
    isFailover: boolean,
  ): ExportBatcher {
    const key = JSON.stringify([authorization, accessHeaders, isFailover]);
    const batchers = this.#batchers.get(destination) ?? new Map<string, ExportBatcher>();
    let batcher = batchers.get(key);
    if (batcher === undefined) {
      // Evicted batchers still finish their queued exports. Later exports just start new batches.
      if (batchers.size >= limits.exportBatchersMax) batchers.clear();
      batcher = new ExportBatcher({
        clock: this.#options.clock,
        send: (batch, onProgress) =>
          this.#send(
            destination,
            { signal: 'traces', request: batch, onProgress },
            { authorization, accessHeaders },
            isFailover,
          ),
      });
      this.#batchers.set(destination, batchers.set(key, batcher));
    }
    return batcher;
  }

  async #send(
    destination: Destination,
    { signal, request, onProgress }: OutgoingExport,
    { authorization, accessHeaders }: ForwardedClient,
    isFailover: boolean,
  ): Promise<Acknowledgement> {
    const { clock, router, token } = this.#options;
    const controller = new AbortController();
    // A member responds within the write deadline once it has the whole export. The margin allows for network delay.
    const deadline = new IdleTimer(clock, limits.writeDeadlineMs + limits.grpcDeadlineMarginMs, () =>
      controller.abort(createTimeoutError(signal)),
    );
    // Omit the client's service restrictions, which apply only to reads.
    const credentials = getUpstreamCredentials({ authorization, accessHeaders }, token);
    try {
      const response = await destination.request({
        kind: 'export',
        method: 'POST',
        path: `/v1/${signal}`,
        headers: {
          'content-type': getContentType('protobuf'),
          ...credentials,
          ...(router && { [routingHeader]: router.layout }),
          ...(isFailover ? { [failoverHeader]: '1' } : {}),
        },
        body: request,
        signal: controller.signal,
        onProgress: () => {
          deadline.refresh();
          onProgress?.();
        },
      });
      const body = await buffer(response.body).catch(() => {
        controller.signal.throwIfAborted();
        // The member may have stored the spans, but only a complete response is an acknowledgement.
        throw new QuorateError('unavailable', 'the response from the node was truncated: retry the request');
      });
      const usesGatewayToken = authorization === undefined && token !== null;
      // Return a retryable error: the client is not at fault, and would drop its spans after a 401 or 403.
      if (usesGatewayToken && (response.status === 401 || response.status === 403)) throw createGatewayTokenError();
      if (signal === 'logs' && response.status === 404) throw toLogsUnsupportedError(body);
      if (response.status !== 200) throw toNodeError(response, body);
      const mode = response.headers['quorate-mode'];
      if (mode !== 'ap' && mode !== 'cp') throw createNotANodeError(signal);
      return { mode, ...decodeExportResponse(body) };
    } finally {
      deadline.cancel();
      // Abort any hedged request, because a slower cell may still be receiving the same export. One acknowledgement is
      // enough.
      controller.abort();
    }
  }
}

const itemNames: Readonly<Record<Signal, string>> = { traces: 'spans', logs: 'log records' };

const createGatewayTokenError = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'the nodes rejected the gateway token: set --token-file to a token with the write and read roles, and with access to the tenants of all certificate clients',
  );
const createNotANodeError = (signal: Signal): QuorateError =>
  new QuorateError(
    'unavailable',
    `the upstream server is not a Quorate node, so no ${itemNames[signal]} were stored: check --members or --cells`,
  );
const createTimeoutError = (signal: Signal): QuorateError =>
  new QuorateError(
    'unavailable',
    `timed out waiting for a member to acknowledge the ${itemNames[signal]}: retry later`,
  );
