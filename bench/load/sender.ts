/** How the load generator sends to one kind of server: it prepares requests and sends them. */
import { setDefaultCACertificates } from 'node:tls';
import { gzipSync } from 'node:zlib';
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import { GrpcClient } from '../../test/support/grpc-client.ts';
import { HttpClient } from '../../test/support/http.ts';
import type { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { bytesField } from '../../test/support/protobuf-writer.ts';
import type { Format, QuorateTarget } from './load-messages.ts';

/** One request as it is sent. */
export interface Message {
  readonly body: Buffer;
  readonly headers: Readonly<Record<string, string>>;
  /** OTLP protobuf bytes in the request, and spans: a value of etcd may hold a part of a span. */
  readonly otlpBytes: number;
  readonly spans: number;
}

export interface Sender {
  readonly bytesPerSpan: number;
  readonly bytesPerRequest: number;
  /** Request number `index`. Callers ask in rising order. */
  message(index: number, format: Format): Message;
  /** Sends it once, over one of many connections. Resolves with an HTTP status, also for gRPC; rejects without one. */
  send(
    message: Message,
    format: Format,
    connection: number,
  ): Promise<{ readonly status: number; readonly body: Buffer }>;
  close(): void;
}

/** HTTP statuses for gRPC status OK, and for those after which a client may retry. */
const statusOfGrpc: Readonly<Record<number, number>> = { 0: 200, 8: 429, 14: 503 };
const exportTimeoutMs = 15_000;

/** Sends one protobuf export, without retrying. Returns the HTTP status. */
export async function postExport(client: HttpClient, body: Buffer, timeoutMs: number): Promise<number> {
  return (await client.send({ method: 'POST', path: '/v1/traces', headers: protobuf, body, timeoutMs })).status;
}

const lookupTimeoutMs = 10_000;
const protobuf = { 'content-type': 'application/x-protobuf' } as const;
/** Number of prepared bodies in each other format. */
const fixedBodies = 32;
/** Each client is one connection. HTTP clients have several, too. */
const grpcClientsPerNode = 4;

/** Sends exports to Quorate's nodes, over HTTP and gRPC and in every format, and looks up acked traces. */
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

// Puts the same OTLP bytes into etcd as values of 64 KiB, in the way that costs etcd least. It uses gRPC, because the
// JSON gateway would have to decode base64. It sends to the leader, so that no member forwards. Keys rise, and there
// are no leases and no comparisons.

export const etcdValueBytes = 64 * 1024;
const connections = 4;

export class EtcdSender implements Sender {
  readonly bytesPerSpan: number;
  readonly bytesPerRequest = etcdValueBytes;
  readonly #workload: OtlpWorkload;
  readonly #clients: readonly GrpcClient[];
  #rest = Buffer.alloc(0);
  #exports = 0;

  constructor(workload: OtlpWorkload, leader: string) {
    this.#workload = workload;
    this.bytesPerSpan = workload.averageBytes / workload.spansPerBatch;
    this.#clients = Array.from({ length: connections }, () => new GrpcClient(leader));
  }

  message(index: number): Message {
    while (this.#rest.length < etcdValueBytes) {
      this.#rest = Buffer.concat([this.#rest, this.#workload.body(this.#exports)]);
      this.#exports += 1;
    }
    const value = this.#rest.subarray(0, etcdValueBytes);
    this.#rest = this.#rest.subarray(etcdValueBytes);
    return {
      body: Buffer.concat([bytesField(1, `span/${String(index).padStart(12, '0')}`), bytesField(2, value)]),
      headers: {},
      otlpBytes: etcdValueBytes,
      spans: etcdValueBytes / this.bytesPerSpan,
    };
  }

  async send(message: Message, _format: unknown, connection: number): Promise<{ status: number; body: Buffer }> {
    const client = this.#clients[connection % connections] as GrpcClient;
    const answer = await client.call('/etcdserverpb.KV/Put', message.body, { timeoutMs: exportTimeoutMs });
    const status = statusOfGrpc[answer.code];
    if (status === undefined) throw new Error(`etcd answered gRPC status ${answer.code}: ${answer.message}`);
    // An empty answer means that all spans were stored. A PutResponse is never empty, so it is dropped.
    return { status, body: Buffer.alloc(0) };
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }
}
