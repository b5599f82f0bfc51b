/** Real single-node cells behind a real gateway, with a proxy in front of each cell that injects faults. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request as forward, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { ArchiveConfig } from '../../src/config/archive-flags.ts';
import type { CellState } from '../../src/config/cells-file.ts';
import type { RoutingPolicy } from '../../src/config/gateway-flags.ts';
import type { RedactionRules } from '../../src/otlp/redaction/redaction-rules.ts';
import { TestNode } from '../api/test-node.ts';
import { eventually } from '../support/quorate-client.ts';
import { TestGateway } from './test-gateway.ts';

export interface JsonResponse {
  readonly status: number;
  readonly body: Readonly<Record<string, unknown>>;
}

/** Returns a response to send instead of the node's, `drop` to close the connection, or null to forward the request. */
export type FaultInjector = (
  request: IncomingMessage,
) => Promise<JsonResponse | 'drop' | null> | JsonResponse | 'drop' | null;

export async function requestJson(url: string, method: string, path: string, body?: object): Promise<JsonResponse> {
  const content = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const response = await fetch(url + path, { method, ...content });
  return { status: response.status, body: (await response.json()) as JsonResponse['body'] };
}

let lastId = 0;
export const createTraceId = (): string => (lastId += 1).toString(16).padStart(32, '0');

/** Creates an OTLP/JSON export with one span for each trace. */
export function createExport(traceIds: readonly string[], attributes: Readonly<Record<string, string>> = {}): object {
  const timeUnixNano = `${Date.now()}000000`;
  const spans = traceIds.map((traceId) => ({
    traceId,
    spanId: createTraceId().slice(16),
    name: 'GET /cart',
    startTimeUnixNano: timeUnixNano,
    endTimeUnixNano: timeUnixNano,
    attributes: Object.entries(attributes).map(([key, stringValue]) => ({ key, value: { stringValue } })),
  }));
  return { resourceSpans: [{ scopeSpans: [{ spans }] }] };
}

export class ProxiedCell {
  readonly name: string;
  readonly node: TestNode;
  fault: FaultInjector | null = null;
  readonly #proxy: Server;

  private constructor(name: string, node: TestNode) {
    this.name = name;
    this.node = node;
    this.#proxy = createServer((request, response) => void this.#handle(request, response));
  }

  static async start(
    name: string,
    archive: ArchiveConfig | null,
    redaction: RedactionRules | null = null,
  ): Promise<ProxiedCell> {
    const cell = new ProxiedCell(name, await TestNode.start({ archive, redaction, logs: 'all', archiveMarginMs: 500 }));
    await once(cell.#proxy.listen(0, '127.0.0.1'), 'listening');
    if (archive !== null)
      await eventually('the archive to begin', async () =>
        JSON.stringify(await cell.requestJson('GET', '/api/v1/cluster')).includes('"holdsBack":true'),
      );
    return cell;
  }

  get proxyUrl(): string {
    return `http://127.0.0.1:${(this.#proxy.address() as AddressInfo).port}`;
  }

  /**
   * Sends a request directly to the node, bypassing the gateway and the proxy. `storeTrace` and `hasTrace` do the same.
   */
  requestJson(method: string, path: string, body?: object): Promise<JsonResponse> {
    return requestJson(this.node.url, method, path, body);
  }

  async storeTrace(traceId: string, attributes: Readonly<Record<string, string>> = {}): Promise<void> {
    expect((await this.requestJson('POST', '/v1/traces', createExport([traceId], attributes))).status).toBe(200);
  }

  async hasTrace(traceId: string): Promise<boolean> {
    const { status } = await this.requestJson('GET', `/api/v1/traces/${traceId}`);
    expect([200, 404]).toContain(status);
    return status === 200;
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    // Health checks always pass, so that the gateway does not back off from a cell that the next test needs.
    const injectedResponse = request.url === '/api/v1/cluster' ? null : ((await this.fault?.(request)) ?? null);
    if (injectedResponse === 'drop') return void response.destroy();
    if (injectedResponse !== null) {
      request.resume();
      return void response
        .writeHead(injectedResponse.status, { 'quorate-applied-index': 1 })
        .end(`${JSON.stringify(injectedResponse.body)}\n`);
    }
    const { method, headers, url } = request;
    const upstream = forward(`${this.node.url}${url}`, { method, headers, agent: false }, (reply) => {
      reply.on('error', () => response.destroy());
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers));
    });
    upstream.on('error', () => response.destroy());
    response.on('close', () => upstream.destroy());
    request.pipe(upstream);
  }

  async stop(): Promise<void> {
    this.#proxy.closeAllConnections();
    this.#proxy.close();
    await this.node.stop();
  }
}

type ArchiveOverrides = Partial<Omit<ArchiveConfig, 'location'>> | null;

export class ProxiedCells<Name extends string> {
  readonly directory: string;
  readonly cells: Readonly<Record<Name, ProxiedCell>>;
  readonly #gateways: TestGateway[] = [];

  private constructor(directory: string, cells: Readonly<Record<Name, ProxiedCell>>) {
    this.directory = directory;
    this.cells = cells;
  }

  /** `archives` has the archive settings of each cell by name, or null for a cell without an archive. */
  static async start<Name extends string>(
    archives: Record<Name, ArchiveOverrides>,
    redaction: RedactionRules | null = null,
  ): Promise<ProxiedCells<Name>> {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-proxied-cells-'));
    const cells = await Promise.all(
      Object.entries<ArchiveOverrides>(archives).map(async ([name, overrides]) => {
        const defaults = { location: join(directory, name), everyMs: 3_600_000, keep: [], duckdb: null };
        return [name, await ProxiedCell.start(name, overrides && { ...defaults, ...overrides }, redaction)];
      }),
    );
    return new ProxiedCells(directory, Object.fromEntries(cells) as Record<Name, ProxiedCell>);
  }

  /** Starts a gateway whose cells file lists the given cells. */
  async startGateway(states: Partial<Record<Name, CellState>>, routing: RoutingPolicy = 'trace'): Promise<TestGateway> {
    const file = join(this.directory, `cells-${this.#gateways.length}.json`);
    const cells = Object.entries(states).map(([name, state]) => ({
      name,
      state,
      urls: [this.cells[name as Name].proxyUrl],
    }));
    writeFileSync(file, JSON.stringify({ cells }));
    const gateway = await TestGateway.start({ cells: file, routing });
    this.#gateways.push(gateway);
    return gateway;
  }

  clearFaults(): void {
    for (const cell of Object.values<ProxiedCell>(this.cells)) cell.fault = null;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#gateways.map((gateway) => gateway.stop()));
    await Promise.all(Object.values<ProxiedCell>(this.cells).map((cell) => cell.stop()));
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Matches an error response that names exactly these cells. */
export const matchCellFailure = (status: number, cells: readonly string[], details: object = {}): object => ({
  status,
  body: {
    error: {
      message: expect.stringContaining(cells.join(', ')) as string,
      cells: cells.map((cell) => ({ cell })),
      ...details,
    },
  },
});
