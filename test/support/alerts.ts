/** Rules, spans and a recording HTTP server for the tests of alerting on real nodes. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createHttpsServer, type ServerOptions } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';
import type { AlertsResponse } from '../../src/common/alert-types.ts';
import { createTestDirectory } from './fixtures.ts';
import { getJson, type JsonSpan, toNs } from './json-spans.ts';

export const paymentRules = `url: https://quorate.example
rules:
  - alert: PaymentWithoutLedger
    query: '{service:payment} !{service:ledger}'
    after: 1s
    labels: { severity: page }
`;

export const webhookSecret = `whsec_${Buffer.alloc(24, 'secret').toString('base64')}`;

export function createSpan(service: string, trace: string, fields: Partial<JsonSpan> = {}): JsonSpan {
  const startNs = toNs(Date.UTC(2026, 0, 1));
  return { trace, id: service, service, startNs, endNs: startNs + toNs(1), ...fields };
}

/** Returns the path of a file that exists until the test ends. */
export function writeTestFile(content: string | Buffer): string {
  const path = join(createTestDirectory('alerts'), 'file');
  writeFileSync(path, content);
  return path;
}

export const listRules = async (url: string, headers: Record<string, string> = {}): Promise<AlertsResponse['rules']> =>
  (await getJson<AlertsResponse>(`${url}/api/v1/alerts`, {}, headers)).rules;

export const listOpenTraces = async (url: string, headers: Record<string, string> = {}): Promise<string[]> =>
  (await listRules(url, headers)).flatMap(({ openTraces }) => openTraces.map(({ traceId }) => traceId));

interface RecordedRequest {
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body: string;
  readonly status: number;
}

/** Starts a server that records each request, and responds with its current `status` and `text`. */
export async function startReceiver(tls?: ServerOptions) {
  const receiver = { url: '', status: 200, text: '', requests: [] as RecordedRequest[] };
  const listener: RequestListener = (request, response) => {
    const record = (body: string): void => {
      const { status, requests } = receiver;
      requests.push({ path: request.url ?? '', headers: request.headers as Record<string, string>, body, status });
      response.writeHead(status).end(receiver.text);
    };
    text(request).then(record, () => undefined);
  };
  const server = tls === undefined ? createServer(listener) : createHttpsServer(tls, listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  receiver.url = `${tls === undefined ? 'http' : 'https'}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return receiver;
}
