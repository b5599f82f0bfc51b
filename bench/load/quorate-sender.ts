/** Sends exports to Quorate's nodes, over HTTP and gRPC and in every format, and looks up acked traces. */
import { setDefaultCACertificates } from 'node:tls';
import { gzipSync } from 'node:zlib';
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import { GrpcClient } from '../../test/support/grpc-client.ts';
import { HttpClient } from '../../test/support/http.ts';
import type { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import type { Format, QuorateTarget } from './load-messages.ts';
import { exportTimeoutMs, statusOfGrpc } from './sender.ts';
import type { Message, Sender } from './sender.ts';

const lookupTimeoutMs = 10_000;
const protobuf = { 'content-type': 'application/x-protobuf' } as const;
/** Number of prepared bodies in each other format. */
const fixedBodies = 32;
/** Each client is one connection. HTTP clients have several, too. */
const grpcClientsPerNode = 4;

export class QuorateSender implements Sender {
  readonly #workload: OtlpWorkload;
  readonly #authorization: Readonly<Record<string, string>>;
  readonly #clients: readonly HttpClient[];
  /** For each node. */
  readonly #grpcClients: readonly (readonly GrpcClient[])[];
  readonly #fixed = new Map<Format, Message[]>();

  constructor(workload: OtlpWorkload, { nodes, access }: QuorateTarget) {
    this.#workload = workload;
    if (access !== null) setDefaultCACertificates([access.trusted]);
    this.#authorization = access === null ? {} : { authorization: `Bearer ${access.token}` };
    this.#clients = nodes.map(({ http }) => new HttpClient(http));
    this.#grpcClients = nodes.map(({ grpc }) => Array.from({ length: grpcClientsPerNode }, () => new GrpcClient(grpc)));
  }

  get bytesPerSpan(): number {
    return this.bytesPerRequest / this.#workload.spansPerBatch;
  }

  get bytesPerRequest(): number {
    return this.#workload.averageBytes;
  }

  /** Only protobuf messages, over HTTP or gRPC, are new each time. */
  message(index: number, format: Format): Message {
    const spans = this.#workload.spansPerBatch;
    if (format === 'protobuf' || format === 'grpc') {
      const body = this.#workload.body(index);
      return { body, headers: protobuf, otlpBytes: body.length, spans };
    }
    let fixed = this.#fixed.get(format);
    if (fixed === undefined) {
      fixed = Array.from({ length: fixedBodies }, (_, n) => encoded(this.#workload.body(n), format, spans));
      this.#fixed.set(format, fixed);
    }
    return fixed[index % fixedBodies] as Message;
  }

  async send(message: Message, format: Format, connection: number): Promise<{ status: number; body: Buffer }> {
    const node = connection % this.#clients.length;
    if (format === 'grpc') {
      const own = this.#grpcClients[node] ?? [];
      const grpc = own[Math.floor(connection / this.#clients.length) % own.length] as GrpcClient;
      const {
        code,
        body,
        message: said,
      } = await grpc.export(message.body, {
        timeoutMs: exportTimeoutMs,
        headers: this.#authorization,
      });
      const status = statusOfGrpc[code];
      if (status === undefined) throw new Error(`gRPC status ${code}: ${said}`);
      return { status, body };
    }
    const http = this.#clients[node] as HttpClient;
    const { body } = message;
    const headers = { ...message.headers, ...this.#authorization };
    return http.send({ method: 'POST', path: '/v1/traces', headers, body, timeoutMs: exportTimeoutMs });
  }

  /** Reads the trace as protobuf, with the default consistency. */
  async lookUp(traceId: string, connection: number): Promise<{ status: number; body: Buffer }> {
    const http = this.#clients[connection % this.#clients.length] as HttpClient;
    const headers = { accept: 'application/x-protobuf', ...this.#authorization };
    return http.send({ path: `/api/v1/traces/${traceId}`, headers, timeoutMs: lookupTimeoutMs });
  }

  close(): void {
    for (const client of this.#clients) client.close();
    for (const client of this.#grpcClients.flat()) client.close();
  }
}

/** The protobuf `body` in another format. */
function encoded(body: Buffer, format: 'gzip' | 'json', spans: number): Message {
  const counted = { otlpBytes: body.length, spans };
  if (format === 'gzip')
    return { body: gzipSync(body), headers: { ...protobuf, 'content-encoding': 'gzip' }, ...counted };
  return { body: Buffer.from(tracesToJson(body)), headers: { 'content-type': 'application/json' }, ...counted };
}
