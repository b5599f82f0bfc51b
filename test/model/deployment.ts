/** Runs the real processes of one model-based test sequence, and provides access to their clock, HTTP API and CLI. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LocalGateway } from '../../src/cli/dev/local-gateway.ts';
import { LocalNode } from '../../src/cli/dev/local-node.ts';
import { allocatePort, allocateNodePorts } from '../../src/cli/dev/local-ports.ts';
import type { LocalProcess } from '../../src/cli/dev/local-process.ts';
import { anyTenant, tenantHeader } from '../../src/common/tenants.ts';
import { type BufferedResponse, HttpClient } from '../support/http.ts';
import { testHashKey, deriveTestToken, createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { ArchiveDirectory } from './archive-files.ts';
import { type Configuration, formatRulesFile, hasMultipleTenants, toEnvironment } from './configurations.ts';

export interface Programs {
  readonly quorate: string;
  readonly duckdb: string;
}

export interface Cell {
  readonly name: string;
  readonly archive: ArchiveDirectory;
  nodes: readonly LocalNode[];
}

/** These clients may select any tenant. */
const clients = {
  admin: { roles: ['admin', 'read', 'metrics'] },
  writer: { roles: ['write'] },
  gateway: { roles: ['write', 'read'] },
  reader: { roles: ['read'] },
  'payment-admin': { roles: ['admin', 'read'], services: ['payment'] },
};
/** `owner-NAME` has all roles, but only in the tenant NAME. It exists only in configurations with tenants. */
export type Client = keyof typeof clients | `owner-${string}` | 'anonymous';

function createTokenEntries(configuration: Configuration): object[] {
  const tenants = hasMultipleTenants(configuration) ? configuration.tenants : [];
  const grant = tenants.length > 0 && { tenants: [anyTenant] };
  return [
    ...Object.entries(clients).map(([name, { roles, ...fields }]) =>
      createTokenEntry(name, roles, { ...fields, ...grant }),
    ),
    ...tenants.map((tenant) => createTokenEntry(`owner-${tenant}`, ['admin', 'read', 'write'], { tenants: [tenant] })),
  ];
}

export interface HttpRequest {
  /** The default is `Deployment.url`. */
  readonly url?: string;
  readonly method?: 'DELETE';
  /** Sent as JSON with POST. */
  readonly body?: object;
  readonly accept?: string;
  readonly client?: Client;
  /** The value of X-Scope-OrgID. It is not sent in a configuration without tenants, or by the tenant's owner. */
  readonly tenant?: string;
}

/** The status is 0 if the connection failed. */
export interface HttpResponse extends BufferedResponse {
  readonly text: string;
}

export interface CommandResult {
  readonly code: number;
  readonly stdout: string;
  /** Both stdout and stderr. */
  readonly output: string;
}

const hourMs = 3_600_000;
const host = '127.0.0.1';
const preload = new URL('preload.ts', import.meta.url).href;

export const isRunning = ({ process }: LocalProcess): boolean => process !== null;

export class Deployment {
  readonly directory: string;
  readonly cells: Cell[] = [];
  /** One description for each process that exited without being stopped by the test. */
  readonly crashes: string[] = [];
  readonly #configuration: Configuration;
  readonly #programs: Programs;
  readonly #startMs = Math.ceil(Date.now() / hourMs) * hourMs;
  readonly #clients = new Map<string, HttpClient>();
  #offsetMs = this.#startMs - Date.now();
  #gateway: LocalGateway | null = null;
  #rotation = 0;

  constructor(directory: string, configuration: Configuration, programs: Programs) {
    this.directory = directory;
    this.#configuration = configuration;
    this.#programs = programs;
  }

  get nodes(): LocalNode[] {
    return this.cells.flatMap(({ nodes }) => nodes);
  }

  /** The address that clients use now: the gateway, or a running node. */
  get url(): string {
    return this.#gateway?.http ?? this.#pickUrl(this.nodes);
  }

  get nowMs(): number {
    return Date.now() + this.#offsetMs;
  }

  get #processes(): LocalProcess[] {
    return [...this.nodes, ...(this.#gateway === null ? [] : [this.#gateway])];
  }

  /** Returns the address of a running node of the cell. */
  getCellUrl(cell: Cell): string {
    return this.#pickUrl(cell.nodes);
  }

  #pickUrl(nodes: readonly LocalNode[]): string {
    const running = nodes.filter(isRunning);
    return running[this.#rotation % running.length]?.http ?? '';
  }

  /** Directs subsequent requests to the next node of each cell. */
  rotate(): void {
    this.#rotation += 1;
  }

  log(line: string): void {
    appendFileSync(join(this.directory, 'log'), `${line}\n`);
  }

  async start(): Promise<void> {
    const path = (name: string): string => join(this.directory, name);
    writeFileSync(path('hash.key'), testHashKey);
    writeFileSync(path('rules.yaml'), formatRulesFile(this.#configuration));
    writeAuthFile(path('auth.json'), { tokens: createTokenEntries(this.#configuration) });
    for (const client of ['admin', 'gateway']) writeFileSync(path(`${client}.token`), deriveTestToken(client));
    for (const size of this.#configuration.cells) await this.#createCell(size);
    await this.launch(this.nodes);
    if (this.cells.length === 1) return;

    this.#writeCellsFile();
    const auth = ['--auth', path('auth.json'), '--token-file', path('gateway.token')];
    this.#gateway = new LocalGateway({
      ...this.#createProcessCallbacks('gateway'),
      id: 'gateway',
      backendFlags: ['--cells', path('cells.json'), ...(this.#configuration.hasAuth ? auth : [])],
      http: `${host}:${await allocatePort()}`,
      grpc: `${host}:${await allocatePort()}`,
    });
    await this.launch([this.#gateway]);
  }

  async #createCell(size: number): Promise<readonly LocalNode[]> {
    const path = (file: string): string => join(this.directory, file);
    const name = String.fromCodePoint(97 + this.cells.length);
    const archive = new ArchiveDirectory(path(`archive-${name}`));
    const paths = {
      duckdb: this.#programs.duckdb,
      hashKey: path('hash.key'),
      auth: path('auth.json'),
      alertRules: path('rules.yaml'),
    };
    const environment = toEnvironment(this.#configuration, { ...paths, archive: archive.path });
    const ports = await allocateNodePorts(size);
    const cluster = ports.map(({ peer }, nodeIndex) => `n${nodeIndex + 1}=${host}:${peer}`).join(',');
    const nodes = ports.map(
      ({ grpc, http, peer }, nodeIndex) =>
        new LocalNode({
          ...this.#createProcessCallbacks(`${name}/n${nodeIndex + 1}`),
          id: `n${nodeIndex + 1}`,
          data: path(`${name}-n${nodeIndex + 1}`),
          grpc: `${host}:${grpc}`,
          http: `${host}:${http}`,
          peer: `${host}:${peer}`,
          members: { cluster },
          environment,
        }),
    );
    this.cells.push({ name, archive, nodes });
    return nodes;
  }

  #writeCellsFile(): void {
    const cells = this.cells.map(({ name, nodes }) => ({ name, state: 'write', urls: nodes.map(({ http }) => http) }));
    writeFileSync(join(this.directory, 'cells.json'), JSON.stringify({ cells }));
  }

  /** Starts a cell with one node, and restarts the gateway so that it has read the new list of cells. */
  async addCell(): Promise<void> {
    await this.launch(await this.#createCell(1));
    this.#writeCellsFile();
    if (this.#gateway === null) throw new Error('the deployment has no gateway');
    await this.#gateway.kill();
    await this.launch([this.#gateway]);
  }

  #createProcessCallbacks(name: string): {
    onLine: (id: string, line: string) => void;
    onUnexpectedExit: (process: LocalProcess, end: string) => void;
  } {
    return {
      onLine: (_, line) => this.log(`${name}: ${line}`),
      onUnexpectedExit: ({ lastLines }, end) =>
        void this.crashes.push(`${name} crashed (${end}):\n${lastLines.join('\n')}`),
    };
  }

  get #clockEnvironment(): Record<string, string> {
    return { NODE_OPTIONS: `--import=${preload}`, CLOCK_OFFSET_MS: String(this.#offsetMs) };
  }

  /** Starts the processes and waits until they are ready. */
  async launch(processes: readonly LocalProcess[]): Promise<void> {
    for (const process of processes) {
      process.program = this.#programs.quorate;
      process.environment = { ...process.environment, ...this.#clockEnvironment };
      process.spawn();
    }
    await Promise.all(processes.map((process) => process.waitUntilReady(hangTimeoutMs)));
  }

  /** Replaces the stopped nodes of a cell with one node that has the ID and addresses of `node`, and runs on `data`. */
  async replaceWithSingleNode(cell: Cell, node: LocalNode, data: string): Promise<void> {
    cell.nodes = [
      new LocalNode({
        ...node.options,
        environment: node.environment,
        data,
        members: { cluster: `${node.id}=${node.peer}` },
      }),
    ];
    await this.launch(cell.nodes);
  }

  async stop(): Promise<void> {
    for (const client of this.#clients.values()) client.close();
    await Promise.all(this.#processes.map((process) => process.kill()));
  }

  /** Advances every clock to `minutes` past the given hour. Does nothing if the clocks are already later. */
  async setClock(hour: number, minutes = 0): Promise<void> {
    const offsetMs = this.#startMs + hour * hourMs + minutes * 60_000 - Date.now();
    if (offsetMs <= this.#offsetMs) return;
    this.#offsetMs = offsetMs;
    const updates = this.#processes.map(async ({ process, exited }) => {
      if (process === null) return;
      process.send(offsetMs);
      await Promise.race([once(process, 'message'), exited]);
    });
    await Promise.all(updates);
  }

  async request(path: string, request: HttpRequest = {}): Promise<HttpResponse> {
    const { url = this.url, body, method = body === undefined ? 'GET' : 'POST', accept, client = 'admin' } = request;
    const { tenant } = request;
    const selectsTenant =
      hasMultipleTenants(this.#configuration) && tenant !== undefined && client !== `owner-${tenant}`;
    const headers = {
      ...(selectsTenant && { [tenantHeader]: tenant }),
      ...(body !== undefined && { 'content-type': 'application/json' }),
      ...(accept !== undefined && { accept }),
      ...(this.#configuration.hasAuth &&
        client !== 'anonymous' && { authorization: `Bearer ${deriveTestToken(client)}` }),
    };
    const http = this.#clients.get(url) ?? new HttpClient(url);
    this.#clients.set(url, http);
    const content = body === undefined ? {} : { body: Buffer.from(JSON.stringify(body)) };
    const response = await http
      .send({ method, path, headers, ...content, timeoutMs: hangTimeoutMs })
      .catch((error: unknown) => ({ status: 0, headers: {}, body: Buffer.from(String(error)) }));
    const text = response.body.toString();
    if (method !== 'GET')
      this.log(
        `${method} ${url}${path} as ${client}${selectsTenant ? ` in ${tenant}` : ''}: ${response.status} ${text}`,
      );
    return { ...response, text };
  }

  /** Like `run`, for a command that applies to one tenant. */
  runInTenant(tenant: string, ...args: readonly string[]): Promise<CommandResult> {
    return this.run(...args, ...(hasMultipleTenants(this.#configuration) ? ['--tenant', tenant] : []));
  }

  /** Runs `quorate` as the administrator. */
  run(...args: readonly string[]): Promise<CommandResult> {
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('QUORATE_'));
    const env = {
      ...Object.fromEntries(inherited),
      ...this.#clockEnvironment,
      ...(this.#configuration.hasAuth && { QUORATE_TOKEN_FILE: join(this.directory, 'admin.token') }),
    };
    return new Promise((resolve) => {
      execFile(this.#programs.quorate, args, { env, timeout: hangTimeoutMs }, (error, stdout, stderr) => {
        const result = { code: error === null ? 0 : Number(error.code ?? -1), stdout, output: stdout + stderr };
        this.log(`quorate ${args.join(' ')}: exit code ${result.code}\n${result.output}`);
        resolve(result);
      });
    });
  }
}
