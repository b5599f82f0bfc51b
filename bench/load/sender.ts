/** Senders prepare and send the load generator's requests. There is one for each kind of server. */
import { setDefaultCACertificates } from 'node:tls';
import { gzipSync } from 'node:zlib';
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import { GrpcClient } from '../../test/support/grpc-client.ts';
import { HttpClient } from '../../test/support/http.ts';
import type { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { bytesField } from '../../test/support/protobuf-writer.ts';
import type { Format, QuorateTarget } from './load-messages.ts';

/** An encoded request. */
export interface Message {
  readonly body: Buffer;
  readonly headers: Readonly<Record<string, string>>;
  /** The payload's size in OTLP protobuf bytes and in spans. For etcd, the span count may be fractional. */
  readonly otlpBytes: number;
  readonly spans: number;
}

export interface Sender {
  readonly bytesPerSpan: number;
  readonly bytesPerRequest: number;
  /** Builds request number `index`. Must be called with increasing indexes. */
  buildMessage(index: number, format: Format): Message;
  /** Sends the message once. Resolves with an HTTP status, even for gRPC, and rejects if there is no such status. */
  send(
    message: Message,
    format: Format,
    connection: number,
  ): Promise<{ readonly status: number; readonly body: Buffer }>;
  close(): void;
}

/** HTTP equivalents of the gRPC status OK and of the retryable statuses. */
const httpStatusByGrpcCode: Readonly<Record<number, number>> = { 0: 200, 8: 429, 14: 503 };
const exportTimeoutMs = 15_000;
const lookupTimeoutMs = 10_000;
const protobufHeaders = { 'content-type': 'application/x-protobuf' } as const;
/** Number of pre-encoded bodies for each of the gzip and JSON formats. */
const fixedBodyCount = 32;
/** Each gRPC client is one connection. Use several per node, as the HTTP clients do. */
const grpcClientsPerNode = 4;

function toHttpStatus({ code, message }: { readonly code: number; readonly message: string }): number {
  const status = httpStatusByGrpcCode[code];
  if (status === undefined) throw new Error(`gRPC status ${code}: ${message}`);
  return status;
}

/** Sends exports to Quorate in any supported format, and looks up acknowledged traces. */
export class QuorateSender implements Sender {
  readonly #workload: OtlpWorkload;
  readonly #authorization: Readonly<Record<string, string>>;
  readonly #exportAuthorizations: readonly Readonly<Record<string, string>>[];
  #exportCount = 0;
  readonly #clients: readonly HttpClient[];
  /** Indexed by node. */
  readonly #grpcClients: readonly (readonly GrpcClient[])[];
  readonly #fixedMessages = new Map<Format, Message[]>();

  constructor(workload: OtlpWorkload, { nodes, credentials, exportTokens = [] }: QuorateTarget) {
    this.#workload = workload;
    if (credentials !== null) setDefaultCACertificates([credentials.caCertificate]);
    this.#authorization = credentials === null ? {} : { authorization: `Bearer ${credentials.token}` };
    this.#exportAuthorizations = exportTokens.map((token) => ({ authorization: `Bearer ${token}` }));
    this.#clients = nodes.map(({ http }) => new HttpClient(http));
    this.#grpcClients = nodes.map(({ grpc }) => Array.from({ length: grpcClientsPerNode }, () => new GrpcClient(grpc)));
  }

  get bytesPerSpan(): number {
    return this.bytesPerRequest / this.#workload.spansPerBatch;
  }

  get bytesPerRequest(): number {
    return this.#workload.averageBytes;
  }

  /** Only the protobuf and gRPC formats produce new spans for every index. */
  buildMessage(index: number, format: Format): Message {
    const spans = this.#workload.spansPerBatch;
    if (format === 'protobuf' || format === 'grpc') {
      const body = this.#workload.body(index);
      return { body, headers: protobufHeaders, otlpBytes: body.length, spans };
    }
    let messages = this.#fixedMessages.get(format);
    if (messages === undefined) {
      messages = Array.from({ length: fixedBodyCount }, (_, n) => encodeMessage(this.#workload.body(n), format, spans));
      this.#fixedMessages.set(format, messages);
    }
    return messages[index % fixedBodyCount] as Message;
  }

  async send(message: Message, format: Format, connection: number): Promise<{ status: number; body: Buffer }> {
    const node = connection % this.#clients.length;
    this.#exportCount += 1;
    const authorization =
      this.#exportAuthorizations[this.#exportCount % this.#exportAuthorizations.length] ?? this.#authorization;
    if (format === 'grpc') {
      const nodeClients = this.#grpcClients[node] ?? [];
      const grpc = nodeClients[Math.floor(connection / this.#clients.length) % nodeClients.length] as GrpcClient;
      const response = await grpc.export(message.body, { timeoutMs: exportTimeoutMs, headers: authorization });
      return { status: toHttpStatus(response), body: response.body };
    }
    const client = this.#clients[node] as HttpClient;
    const { body } = message;
    const headers = { ...message.headers, ...authorization };
    return client.send({ method: 'POST', path: '/v1/traces', headers, body, timeoutMs: exportTimeoutMs });
  }

  /** Reads the trace as protobuf, with the default consistency. */
  async lookUp(traceId: string, connection: number): Promise<{ status: number; body: Buffer }> {
    const client = this.#clients[connection % this.#clients.length] as HttpClient;
    const headers = { accept: 'application/x-protobuf', ...this.#authorization };
    return client.send({ path: `/api/v1/traces/${traceId}`, headers, timeoutMs: lookupTimeoutMs });
  }

  close(): void {
    for (const client of this.#clients) client.close();
    for (const client of this.#grpcClients.flat()) client.close();
  }
}

/** Re-encodes the protobuf `body` in another format. */
function encodeMessage(body: Buffer, format: 'gzip' | 'json', spans: number): Message {
  const counts = { otlpBytes: body.length, spans };
  if (format === 'gzip')
    return { body: gzipSync(body), headers: { ...protobufHeaders, 'content-encoding': 'gzip' }, ...counts };
  return { body: Buffer.from(tracesToJson(body)), headers: { 'content-type': 'application/json' }, ...counts };
}

// Writes the same OTLP bytes to etcd as 64 KiB values, in the way that is cheapest for etcd. It uses gRPC, because the
// JSON gateway would have to decode base64, and sends to the leader, so that no member has to forward. Keys are
// increasing, and there are no leases or comparisons.

export const etcdValueBytes = 64 * 1024;
const etcdConnections = 4;

export class EtcdSender implements Sender {
  readonly bytesPerSpan: number;
  readonly bytesPerRequest = etcdValueBytes;
  readonly #workload: OtlpWorkload;
  readonly #clients: readonly GrpcClient[];
  #pendingBytes = Buffer.alloc(0);
  #exportCount = 0;

  constructor(workload: OtlpWorkload, leader: string) {
    this.#workload = workload;
    this.bytesPerSpan = workload.averageBytes / workload.spansPerBatch;
    this.#clients = Array.from({ length: etcdConnections }, () => new GrpcClient(leader));
  }

  buildMessage(index: number): Message {
    while (this.#pendingBytes.length < etcdValueBytes) {
      this.#pendingBytes = Buffer.concat([this.#pendingBytes, this.#workload.body(this.#exportCount)]);
      this.#exportCount += 1;
    }
    const value = this.#pendingBytes.subarray(0, etcdValueBytes);
    this.#pendingBytes = this.#pendingBytes.subarray(etcdValueBytes);
    return {
      body: Buffer.concat([bytesField(1, `span/${String(index).padStart(12, '0')}`), bytesField(2, value)]),
      headers: {},
      otlpBytes: etcdValueBytes,
      spans: etcdValueBytes / this.bytesPerSpan,
    };
  }

  async send(message: Message, _format: unknown, connection: number): Promise<{ status: number; body: Buffer }> {
    const client = this.#clients[connection % etcdConnections] as GrpcClient;
    const response = await client.call('/etcdserverpb.KV/Put', message.body, { timeoutMs: exportTimeoutMs });
    // The caller treats a non-empty body as a partial success. A PutResponse is never empty, so discard it.
    return { status: toHttpStatus(response), body: Buffer.alloc(0) };
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }
}
