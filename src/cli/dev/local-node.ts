/** Runs one node of a local cluster as a child process. */
import { formatAddress } from '../../platform/pipe.ts';
import { LocalProcess, type LocalProcessOptions } from './local-process.ts';

export interface LocalNodeOptions extends LocalProcessOptions {
  /** The node's data directory. */
  readonly data: string;
  /** The `HOST:PORT` address for peer connections. */
  readonly peer: string;
  /** Overrides the host on which the `grpc` and `http` ports listen, for example with 0.0.0.0 in a container. */
  readonly listenHost?: string;
  /** The value of `--cluster`, or that of `--join` for a node that joins a running cluster. */
  readonly members: { readonly cluster: string } | { readonly join: string };
  /** Called when the process exits unexpectedly. */
  readonly onUnexpectedExit?: (node: LocalNode, exitStatus: string) => void;
}

export class LocalNode extends LocalProcess<LocalNodeOptions> {
  get data(): string {
    return this.options.data;
  }

  /** The `HOST:PORT` address for peer connections. */
  get peer(): string {
    return this.options.peer;
  }

  protected override get args(): readonly string[] {
    const { id, data, peer, members, listenHost } = this.options;
    const toListenAddress = (address: string): string =>
      listenHost === undefined ? address : formatAddress({ host: listenHost, port: Number(address.split(':').at(-1)) });
    const grpc = toListenAddress(this.options.grpc);
    const http = toListenAddress(this.options.http);
    const memberFlags = 'join' in members ? ['--join', members.join] : ['--cluster', members.cluster];
    return ['start', '--id', id, '--data', data, ...memberFlags, '--grpc', grpc, '--http', http, '--peer', peer];
  }

  protected override onUnexpectedExit(exitStatus: string): void {
    this.options.onUnexpectedExit?.(this, exitStatus);
  }
}
