/**
 * A gRPC client for OTLP and health checks. It is built on grpc-js, so it shares no code with the server under test.
 */
import { getCACertificates } from 'node:tls';
import { Client, compressionAlgorithms, credentials, Metadata, type ServiceError } from '@grpc/grpc-js';
import type { CertificateWithKey } from '../../src/cli/commands/auth/certificate-authority.ts';
import { hangTimeoutMs } from './timeouts.ts';

const identity = (bytes: Buffer): Buffer => bytes;

export interface GrpcResponse {
  /** The gRPC status code. 0 is OK. */
  readonly code: number;
  readonly message: string;
  /** The response message, or an empty buffer. */
  readonly body: Buffer;
  /** The `grpc-status-details-bin` trailer, or an empty buffer. */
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
   * @param address `HOST:PORT`
   * @param options.keyPair the client certificate and key, or null to connect without TLS
   */
  constructor(
    address: string,
    { gzip = false, keyPair = null }: { gzip?: boolean; keyPair?: CertificateWithKey | null } = {},
  ) {
    const getTrustedCertificates = (): Buffer => Buffer.from(getCACertificates('default').join('\n'));
    const channelCredentials =
      keyPair === null
        ? credentials.createInsecure()
        : credentials.createSsl(getTrustedCertificates(), Buffer.from(keyPair.key), Buffer.from(keyPair.certificate));
    this.#client = new Client(address, channelCredentials, {
      'grpc.default_compression_algorithm': gzip ? compressionAlgorithms.gzip : compressionAlgorithms.identity,
      'grpc.max_send_message_length': -1,
      // Node.js warns if the TLS server name is an IP address.
      ...(keyPair !== null && { 'grpc.ssl_target_name_override': 'localhost' }),
      // Gives each client its own connection.
      'grpc.use_local_subchannel_pool': 1,
    });
  }

  export(body: Buffer, options: CallOptions = {}): Promise<GrpcResponse> {
    return this.call('/opentelemetry.proto.collector.trace.v1.TraceService/Export', body, options);
  }

  /** Makes a unary call. Resolves even if the status is an error. */
  call(
    path: string,
    body: Buffer,
    { timeoutMs = hangTimeoutMs, headers = {} }: CallOptions = {},
  ): Promise<GrpcResponse> {
    return new Promise((resolve) => {
      const onResponse = (error: ServiceError | null, response?: Buffer): void => {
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
      this.#client.makeUnaryRequest(path, identity, identity, body, metadata, { deadline }, onResponse);
    });
  }

  /** Returns the first `count` messages of a server-streaming call. Calls `onMessage` after each one. */
  watch(path: string, body: Buffer, count: number, onMessage: (receivedMessages: number) => void): Promise<Buffer[]> {
    return new Promise((resolve, reject) => {
      const receivedMessages: Buffer[] = [];
      const call = this.#client.makeServerStreamRequest(path, identity, identity, body);
      call.on('data', (message: Buffer) => {
        receivedMessages.push(message);
        onMessage(receivedMessages.length);
        if (receivedMessages.length < count) return;
        call.cancel();
        resolve(receivedMessages);
      });
      call.on('error', (error: ServiceError) => {
        if (receivedMessages.length < count) reject(error);
      });
    });
  }

  /** Returns all messages of a server-streaming call. Resolves even if the status is an error. */
  readStream(
    path: string,
    body: Uint8Array,
    headers: Readonly<Record<string, string>> = {},
    onMetadata: (metadata: object) => void = () => undefined,
  ): Promise<{ readonly code: number; readonly messages: readonly Buffer[] }> {
    return new Promise((resolve) => {
      const messages: Buffer[] = [];
      const metadata = new Metadata();
      for (const [name, value] of Object.entries(headers)) metadata.set(name, value);
      const call = this.#client.makeServerStreamRequest(path, identity, identity, Buffer.from(body), metadata);
      call.on('metadata', (received: Metadata) => onMetadata(received.getMap()));
      call.on('data', (message: Buffer) => messages.push(message));
      // The `status` event follows and reports the error.
      call.on('error', () => undefined);
      call.on('status', ({ code }) => resolve({ code, messages }));
    });
  }

  close(): void {
    this.#client.close();
  }
}
