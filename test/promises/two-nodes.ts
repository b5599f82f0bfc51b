/** Nodes of one cluster and gateways in this process, with every option that adds something to see. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';
import { readNodeConfig } from '../../src/config/node-flags.ts';
import { startGateway } from '../../src/gateway.ts';
import { startNode } from '../../src/node.ts';
import { LeakDetector } from '../support/secrets.ts';
import { extendRequestDeadlines } from '../support/time-limits.ts';

const nobody = 'http://127.0.0.1:1';
const sources = (flags: object) => ({
  flags: { http: '127.0.0.1:0', grpc: '127.0.0.1:0', ...flags },
  environment: {},
  readFile: String,
});

export class TwoNodes {
  readonly #directory = mkdtempSync(join(tmpdir(), 'quorate-promises-'));
  readonly #logger = new LeakDetector().logger;
  readonly #running: { stop(): Promise<void> }[] = [];

  /** Resolves with the URL. */
  async node(id: string, place: object): Promise<string> {
    extendRequestDeadlines();
    const auth = this.write('auth.json', { anonymous: ['read', 'write', 'admin', 'metrics'] });
    const files = { data: join(this.#directory, id), audit: join(this.#directory, `${id}.audit`), auth };
    const archive = join(this.#directory, 'archive');
    const switches = { 'redact-cards': '', 'service-graph': '', 'watch-changes': '' };
    const more = { ...switches, 'self-traces': nobody, nats: 'nats://127.0.0.1:1' };
    const { config } = readNodeConfig(sources({ id, ...place, ...files, ...more, archive }));
    return this.#urlOf(await startNode(config, this.#logger));
  }

  async gateway(place: object): Promise<string> {
    const config = readGatewayConfig(sources({ ...place, 'metrics-to': nobody, 'logs-to': nobody }));
    return this.#urlOf(await startGateway(config, this.#logger));
  }

  #urlOf(one: Awaited<ReturnType<typeof startGateway>>): string {
    this.#running.unshift(one);
    return `http://127.0.0.1:${one.http.port}`;
  }

  /** Returns the path of a file with this content. */
  write(name: string, content: object): string {
    writeFileSync(join(this.#directory, name), JSON.stringify(content));
    return join(this.#directory, name);
  }

  /** What the first node has written into its audit so far, line by line. */
  audit(): unknown[] {
    const lines = readFileSync(join(this.#directory, 'n1.audit'), 'utf8').split('\n');
    return lines.slice(0, -1).map((line) => JSON.parse(line) as unknown);
  }

  async stop(): Promise<void> {
    for (const one of this.#running) await one.stop();
    rmSync(this.#directory, { recursive: true });
  }
}
