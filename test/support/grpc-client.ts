/** OTLP and health over gRPC as grpc-js speaks it: a client that shares nothing with the server under test. */
import { getCACertificates } from 'node:tls';
import { Client, credentials, Metadata, type ServiceError } from '@grpc/grpc-js';
import type { KeyPair } from '../../src/cli/commands/auth/certificate-authority.ts';
import { hangTimeoutMs } from './timeouts.ts';

const asIs = (bytes: Buffer): Buffer => bytes;

export interface GrpcAnswer {
  /** 0 is OK. */
  readonly code: number;
  readonly message: string;
  /** The response; empty without one. */
  readonly body: Buffer;
  /** `grpc-status-details-bin`; empty without one. */
  readonly details: Buffer;
}

export interface CallOptions {
  readonly timeoutMs?: number;
  readonly gzip?: boolean;
  readonly headers?: Readonly<Record<string, string>>;
}

export class GrpcClient {
  readonly #client: Client;

  /**
   * @param address `HOST:PORT`.
   * @param options.own what the client shows to the node; null: it connects without TLS
   */
  constructor(address: string, { gzip = false, own = null }: { gzip?: boolean; own?: KeyPair | null } = {}) {
    const trusted = (): Buffer => Buffer.from(getCACertificates('default').join('\n'));
    const channel =
      own === null
        ? credentials.createInsecure()
        : credentials.createSsl(trusted(), Buffer.from(own.key), Buffer.from(own.certificate));
    this.#client = new Client(address, channel, {
      'grpc.default_compression_algorithm': gzip ? 2 : 0,
      'grpc.max_send_message_length': -1,
      // Node.js warns if the TLS server name is an IP address.
      ...(own !== null && { 'grpc.ssl_target_name_override': 'localhost' }),
      // Each client has a connection of its own.
      'grpc.use_local_subchannel_pool': 1,
    });
  }

  export(body: Buffer, options: CallOptions = {}): Promise<GrpcAnswer> {
    return this.call('/opentelemetry.proto.collector.trace.v1.TraceService/Export', body, options);
  }

  /** One unary call. Resolves with any status. */
  call(path: string, body: Buffer, { timeoutMs = hangTimeoutMs, headers = {} }: CallOptions = {}): Promise<GrpcAnswer> {
    return new Promise((resolve) => {
      const done = (error: ServiceError | null, response?: Buffer): void => {
        const [details] = error?.metadata.get('grpc-status-details-bin') ?? [];
        resolve({
          code: error?.code ?? 0,
          message: error?.details ?? '',
          body: response ?? Buffer.alloc(0),
          details: Buffer.isBuffer(details) ? details : Buffer.alloc(0),
        });
      };
      const deadline = Date.now() + timeoutMs;
      const metadata = new Metadata();
      for (const [name, value] of Object.entries(headers)) metadata.set(name, value);
      this.#client.makeUnaryRequest(path, asIs, asIs, body, metadata, { deadline }, done);
    });
  }

  /** The first `count` messages of a server-streaming call; `meanwhile` runs after each. */
  watch(path: string, body: Buffer, count: number, meanwhile: (seen: number) => void): Promise<Buffer[]> {
    return new Promise((resolve, reject) => {
      const seen: Buffer[] = [];
      const call = this.#client.makeServerStreamRequest(path, asIs, asIs, body);
      call.on('data', (message: Buffer) => {
        seen.push(message);
        meanwhile(seen.length);
        if (seen.length < count) return;
        call.cancel();
        resolve(seen);
      });
      call.on('error', (error: ServiceError) => {
        if (seen.length < count) reject(error);
      });
    });
  }

  /** All messages of a call that answers with any number of them. Resolves with any status. */
  all(path: string, body: Uint8Array): Promise<{ readonly code: number; readonly messages: readonly Buffer[] }> {
    return new Promise((resolve) => {
      const messages: Buffer[] = [];
      const call = this.#client.makeServerStreamRequest(path, asIs, asIs, Buffer.from(body));
      call.on('data', (message: Buffer) => messages.push(message));
      // The status follows.
      call.on('error', () => undefined);
      call.on('status', ({ code }) => resolve({ code, messages }));
    });
  }

  close(): void {
    this.#client.close();
  }
}
