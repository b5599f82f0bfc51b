/** Runs a gateway as a child process. */
import { LocalProcess, type LocalProcessOptions } from './local-process.ts';

export interface LocalGatewayOptions extends LocalProcessOptions {
  /** The flags that select its backends, for example `['--members', 'http://localhost:4318']`. */
  readonly backendFlags: readonly string[];
  /** Called when the process exits unexpectedly. */
  readonly onUnexpectedExit?: (gateway: LocalGateway, exitStatus: string) => void;
}

export class LocalGateway extends LocalProcess<LocalGatewayOptions> {
  protected override get args(): readonly string[] {
    const { backendFlags, grpc, http } = this.options;
    return ['gateway', ...backendFlags, '--grpc', grpc, '--http', http];
  }

  protected override onUnexpectedExit(exitStatus: string): void {
    this.options.onUnexpectedExit?.(this, exitStatus);
  }
}
