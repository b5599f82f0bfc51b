/**
 * Abstracts byte streams between nodes, which use TCP in production (rule I1 in docs/protocol.md). Bytes arrive in
 * order, or the pipe closes.
 */
export interface PipeNetwork {
  /** Accepts pipes at `address`. Rejects if it cannot bind, with a code such as `EADDRINUSE` or `EACCES`. */
  listen(address: Address, onPipe: (pipe: Pipe) => void): Promise<PipeListener>;
  /** Opens a pipe. Rejects if the connection is not established within `timeoutMs`. */
  connect(address: Address, options: { readonly timeoutMs: number }): Promise<Pipe>;
}

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Parses `HOST:PORT`, or returns null. The host is a name, an IPv4 address or a bracketed IPv6 address. */
export function parseHostPort(text: string): Address | null {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([A-Za-z0-9._-]+)):(\d{1,5})$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  return host === undefined || port > 65_535 ? null : { host, port };
}

/** The inverse of `parseHostPort`. */
export const formatAddress = ({ host, port }: Address): string => `${host.includes(':') ? `[${host}]` : host}:${port}`;

export interface PipeListener {
  /** The bound address, with the actual port if port 0 was requested. */
  readonly address: Address;
  close(): Promise<void>;
}

/** The result of authenticating the remote end of a pipe with TLS. */
export type TlsIdentity =
  /** The peer must be rejected. `reason` is a message without a final period. */
  | { readonly kind: 'refused'; readonly reason: string }
  /** The peer is unauthenticated, which `--peer-tls-mode prefer` allows. `reason` explains why TLS is not in use. */
  | { readonly kind: 'plain'; readonly reason: string }
  /** The peer holds a certificate for `names`. If `isAnyNode` is set, it is valid for any node (`--peer-san`). */
  | { readonly kind: 'certificate'; readonly names: readonly string[]; readonly isAnyNode: boolean };

export interface Pipe {
  /** Absent if the network does not use TLS. */
  readonly identity?: TlsIdentity | undefined;
  /** Must be set once, in the event loop turn in which the pipe is handed over, before any data can arrive. */
  onData: (bytes: Uint8Array) => void;
  /** Called once when the pipe closes for any reason. No data follows. */
  onClose: () => void;
  /** Queues bytes for sending. The caller must not modify the chunks afterward. Ignored if the pipe is closed. */
  write(chunks: readonly Uint8Array[]): void;
  /** The number of queued bytes that have not been passed to the operating system yet. */
  readonly queuedBytes: number;
  /** Closes the pipe immediately. Queued bytes may be lost. */
  close(): void;
}
