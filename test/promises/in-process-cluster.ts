/** In-process nodes and gateways, with every option enabled that adds to the public interface. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';
import { readNodeConfig } from '../../src/config/node-config.ts';
import { startGateway } from '../../src/gateway.ts';
import { startNode } from '../../src/node.ts';
import { LeakDetector } from '../support/secrets.ts';
import { extendRequestDeadlines } from '../support/time-limits.ts';

const createConfigSources = (flags: object) => ({
  flags: { http: '127.0.0.1:0', grpc: '127.0.0.1:0', ...flags },
  environment: {},
  readFile: String,
});

export class InProcessCluster {
  readonly #directory = mkdtempSync(join(tmpdir(), 'quorate-promises-'));
  readonly #logger = new LeakDetector().logger;
  readonly #servers: { stop(): Promise<void> }[] = [];
  readonly #sinkAddress: string;

  /** The integrations, such as NATS, connect to `sinkAddress`, which need not respond. */
  constructor(sinkAddress = '127.0.0.1:1') {
    this.#sinkAddress = sinkAddress;
  }

  /** Starts a node and returns its URL. */
  async addNode(id: string, extraFlags: object): Promise<string> {
    extendRequestDeadlines();
    const auth = this.writeJsonFile('auth.json', { anonymous: ['read', 'write', 'admin', 'metrics'] });
    const files = { data: join(this.#directory, id), audit: join(this.#directory, `${id}.audit`), auth };
    const archive = join(this.#directory, 'archive');
    const switches = { 'redact-cards': '', 'service-graph': '', 'watch-changes': '' };
    const rules = this.writeJsonFile('rules.json', { rules: [{ alert: 'Never', query: 'service:none' }] });
    const featureFlags = {
      ...switches,
      // With the default, a run that crosses the full hour would get a file, and with it other fields.
      'archive-every': '36500d',
      'alert-rules': rules,
      'self-traces': `http://${this.#sinkAddress}`,
      nats: `nats://${this.#sinkAddress}`,
    };
    const { config } = readNodeConfig(createConfigSources({ id, ...extraFlags, ...files, ...featureFlags, archive }));
    return this.#register(await startNode(config, this.#logger));
  }

  async addGateway(extraFlags: object): Promise<string> {
    const config = readGatewayConfig(
      createConfigSources({
        ...extraFlags,
        'metrics-to': `http://${this.#sinkAddress}`,
        'logs-to': `http://${this.#sinkAddress}`,
      }),
    );
    return this.#register(await startGateway(config, this.#logger));
  }

  #register(server: Awaited<ReturnType<typeof startGateway>>): string {
    this.#servers.unshift(server);
    return `http://127.0.0.1:${server.http.port}`;
  }

  /** Writes a JSON file and returns its path. */
  writeJsonFile(name: string, content: object): string {
    writeFileSync(join(this.#directory, name), JSON.stringify(content));
    return join(this.#directory, name);
  }

  /** Returns the first node's audit records so far. */
  readAuditLog(): unknown[] {
    const lines = readFileSync(join(this.#directory, 'n1.audit'), 'utf8').split('\n');
    return lines.slice(0, -1).map((line) => JSON.parse(line) as unknown);
  }

  async stop(): Promise<void> {
    for (const server of this.#servers) await server.stop();
    rmSync(this.#directory, { recursive: true });
  }
}
