/**
 * A client that sends exports of one span, each of a new trace. It writes prepared bytes to raw sockets, because
 * node:http would need more CPU time per request than the server that it measures.
 */
import { randomFillSync } from 'node:crypto';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { encodeGrpcFrame } from '../../src/api/otlp/grpc-framing.ts';
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import { bytesField, fixed64Field, messageField, varintField } from './protobuf-writer.ts';

export type SmallExportFormat = 'protobuf' | 'json' | 'grpc';

export interface SmallExportLoad {
  /** With the path for HTTP, and without it for gRPC. */
  readonly url: string;
  readonly format: SmallExportFormat;
  /** Each has one export in flight. Over gRPC, these are the calls of one connection. */
  readonly connections: number;
  /** The load ends at whichever limit it reaches first. */
  readonly seconds?: number;
  readonly exportCount?: number;
  /** By default, each connection sends again as soon as it has a response. */
  readonly exportsPerSecond?: number;
}

export interface SmallExportResult {
  readonly seconds: number;
  /** One for each acknowledged export. */
  readonly latenciesMs: readonly number[];
  /** The number of other responses, by HTTP or gRPC status. */
  readonly failures: Readonly<Record<string, number>>;
}

/** Resolves with the status of a failed export, or null if it was acknowledged. Rejects if the connection fails. */
type Send = () => Promise<string | null>;

const placeholders = {
  traceId: Buffer.alloc(16, 0xa1),
  spanId: Buffer.alloc(8, 0xb2),
  userId: 'u000000',
  startNs: 1_111_111_111_111_111_111n,
  endNs: 2_222_222_222_222_222_222n,
};
const spanDurationNs = 5_000_000n;
const userCount = 1_000_000;
const grpcHeaders = {
  ':method': 'POST',
  ':path': '/opentelemetry.proto.collector.trace.v1.TraceService/Export',
  'content-type': 'application/grpc',
  'grpc-timeout': '30S',
  te: 'trailers',
};

function encodeTemplate(): Buffer {
  const attribute = (field: number, key: string, value: string): Buffer =>
    messageField(field, [bytesField(1, key), messageField(2, [bytesField(1, value)])]);
  const span = messageField(2, [
    bytesField(1, placeholders.traceId),
    bytesField(2, placeholders.spanId),
    bytesField(5, 'POST /pay'),
    varintField(6, 2),
    fixed64Field(7, placeholders.startNs),
    fixed64Field(8, placeholders.endNs),
    attribute(9, 'http.request.method', 'POST'),
    attribute(9, 'http.route', '/pay'),
    attribute(9, 'user.id', placeholders.userId),
  ]);
  return messageField(1, [messageField(1, [attribute(1, 'service.name', 'checkout')]), messageField(2, [span])]);
}

export const smallExportBytes = encodeTemplate().length;

/** Overwrites the placeholders in copies of a message. */
class MessageFactory {
  readonly #template: Buffer;
  readonly #isJson: boolean;
  readonly #offsets: Readonly<Record<keyof typeof placeholders, number>>;
  readonly #random = Buffer.alloc(24 * 1_024);
  #randomOffset = this.#random.length;

  constructor(template: Buffer, isJson: boolean) {
    this.#template = template;
    this.#isJson = isJson;
    const findId = (id: Buffer): number => template.indexOf(isJson ? id.toString('hex') : id);
    const findTime = (ns: bigint): number => template.indexOf(isJson ? String(ns) : fixed64Field(1, ns).subarray(1));
    this.#offsets = {
      traceId: findId(placeholders.traceId),
      spanId: findId(placeholders.spanId),
      userId: template.indexOf(placeholders.userId),
      startNs: findTime(placeholders.startNs),
      endNs: findTime(placeholders.endNs),
    };
  }

  create(): Buffer {
    const message = Buffer.from(this.#template);
    const nowNs = BigInt(Date.now()) * 1_000_000n;
    this.#writeId(message, this.#offsets.traceId, placeholders.traceId.length);
    this.#writeId(message, this.#offsets.spanId, placeholders.spanId.length);
    this.#writeTime(message, this.#offsets.startNs, nowNs - spanDurationNs);
    this.#writeTime(message, this.#offsets.endNs, nowNs);
    message.write(String(Math.floor(Math.random() * userCount)), this.#offsets.userId + 1, 'latin1');
    return message;
  }

  #writeId(message: Buffer, offset: number, length: number): void {
    if (this.#randomOffset === this.#random.length) {
      randomFillSync(this.#random);
      this.#randomOffset = 0;
    }
    const start = this.#randomOffset;
    this.#randomOffset += length;
    if (this.#isJson) message.write(this.#random.toString('hex', start, this.#randomOffset), offset, 'latin1');
    else this.#random.copy(message, offset, start, this.#randomOffset);
  }

  #writeTime(message: Buffer, offset: number, ns: bigint): void {
    if (this.#isJson) message.write(String(ns), offset, 'latin1');
    else message.writeBigUInt64LE(ns, offset);
  }
}

async function openHttp(url: URL, isJson: boolean, count: number, stack: DisposableStack): Promise<Send[]> {
  const body = isJson ? Buffer.from(tracesToJson(encodeTemplate())) : encodeTemplate();
  const type = isJson ? 'application/json' : 'application/x-protobuf';
  const head = `POST ${url.pathname} HTTP/1.1\r\nHost: ${url.host}\r\nContent-Type: ${type}\r\nContent-Length: ${body.length}\r\n\r\n`;
  const messages = new MessageFactory(Buffer.concat([Buffer.from(head), body]), isJson);
  const openConnection = async (): Promise<Send> => {
    let response = Promise.withResolvers<string | null>();
    let text = '';
    const receive = (length: number, buffer: Uint8Array): boolean => {
      text += (buffer as Buffer).toString('latin1', 0, length);
      const bodyStart = text.indexOf('\r\n\r\n') + 4;
      if (bodyStart < 4 || text.length < bodyStart + Number(/content-length: (\d+)/i.exec(text)?.[1] ?? 0)) return true;
      response.resolve(text.startsWith('HTTP/1.1 200') ? null : text.slice(9, 12));
      text = '';
      return true;
    };
    const onread = { buffer: Buffer.alloc(4_096), callback: receive };
    const socket = connect({ host: url.hostname, port: Number(url.port), noDelay: true, onread });
    stack.defer(() => socket.destroy());
    await once(socket, 'connect');
    response.resolve(null);
    socket
      .on('error', () => undefined)
      .on('close', () => response.reject(new Error(`${url.host} closed a connection`)));
    return () => {
      if (socket.destroyed) return Promise.reject(new Error(`${url.host} closed a connection`));
      response = Promise.withResolvers();
      socket.write(messages.create());
      return response.promise;
    };
  };
  return Promise.all(Array.from({ length: count }, openConnection));
}

function openGrpc(url: URL, count: number, stack: DisposableStack): Send[] {
  const messages = new MessageFactory(encodeGrpcFrame(encodeTemplate()), false);
  // The calls report the failure of their session.
  const session = connectHttp2(url).on('error', () => undefined);
  stack.defer(() => session.destroy());
  const send: Send = () =>
    new Promise((resolve, reject) => {
      let status = 'no status';
      const readStatus = (headers: Readonly<Record<string, unknown>>): void => {
        if (typeof headers['grpc-status'] === 'string') status = headers['grpc-status'];
      };
      const call = session.request(grpcHeaders).on('response', readStatus).on('trailers', readStatus);
      call.on('error', reject).on('close', () => resolve(status === '0' ? null : status));
      call.resume().end(messages.create());
    });
  return Array.from({ length: count }, () => send);
}

export async function sendSmallExports(load: SmallExportLoad): Promise<SmallExportResult> {
  const { format, connections, seconds = Infinity, exportCount = Infinity, exportsPerSecond = Infinity } = load;
  const url = new URL(load.url);
  using stack = new DisposableStack();
  const senders =
    format === 'grpc' ? openGrpc(url, connections, stack) : await openHttp(url, format === 'json', connections, stack);
  const latenciesMs: number[] = [];
  const failures: Record<string, number> = {};
  const startMs = performance.now();
  let sentCount = 0;
  const sendAll = async (send: Send): Promise<void> => {
    while (sentCount < exportCount && performance.now() < startMs + 1_000 * seconds) {
      const waitMs = startMs + (1_000 * sentCount) / exportsPerSecond - performance.now();
      sentCount += 1;
      if (waitMs > 0) await delay(waitMs);
      const sentAtMs = performance.now();
      const failure = await send();
      if (failure === null) latenciesMs.push(performance.now() - sentAtMs);
      else failures[failure] = (failures[failure] ?? 0) + 1;
    }
  };
  await Promise.all(senders.map(sendAll));
  return { seconds: (performance.now() - startMs) / 1_000, latenciesMs, failures };
}
