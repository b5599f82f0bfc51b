/** How the load generator sends to one kind of server: it prepares requests and sends them. */
import type { Format } from './load-messages.ts';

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
export const statusOfGrpc: Readonly<Record<number, number>> = { 0: 200, 8: 429, 14: 503 };
export const exportTimeoutMs = 15_000;
