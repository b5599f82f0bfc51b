/** Runs Debian's `nats-server` with JetStream. Its port and data are preserved across a kill and restart. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect as dial } from 'node:net';
import { join } from 'node:path';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { eventually } from './quorate-client.ts';

export class NatsServer {
  readonly address: string;
  readonly #configFile: string;
  #process: ChildProcess | null = null;

  private constructor(address: string, configFile: string) {
    this.address = address;
    this.#configFile = configFile;
  }

  /** `extraConfig` is appended to the configuration file. */
  static async start(directory: string, extraConfig = ''): Promise<NatsServer> {
    const address = `127.0.0.1:${await allocatePort()}`;
    const configFile = join(directory, 'nats.conf');
    writeFileSync(
      configFile,
      `listen: "${address}"\njetstream { store_dir: "${join(directory, 'jetstream')}" }\n${extraConfig}`,
    );
    const server = new NatsServer(address, configFile);
    await server.start();
    return server;
  }

  async start(): Promise<void> {
    // Debian installs it in /usr/sbin, which is only on root's PATH.
    const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin` };
    this.#process = spawn('nats-server', ['-c', this.#configFile], { env, stdio: 'ignore' });
    const [host, port] = this.address.split(':');
    await eventually('the NATS server', async () => {
      const socket = dial(Number(port), host);
      return once(socket, 'connect')
        .then(
          () => true,
          () => false,
        )
        .finally(() => socket.destroy());
    });
  }

  async kill(): Promise<void> {
    const child = this.#process;
    this.#process = null;
    if (child === null) return;
    child.kill('SIGKILL');
    await once(child, 'exit');
  }
}
