/** The processes of a soak run: three nodes with every feature enabled, a NATS server and a bucket, on loopback. */
import { execFile } from 'node:child_process';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'rolldown';
import { createNodeIds, LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { ClusterStatus } from '../../src/cli/client/cluster-api.ts';
import { toError } from '../../src/common/errors.ts';
import { anyTenant } from '../../src/common/tenants.ts';
import { createBucketEnvironment, MockBucket } from '../object-store/mock-bucket.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../support/certificates.ts';
import { type BufferedResponse, HttpClient } from '../support/http.ts';
import { NatsServer } from '../support/nats-server.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';
import { alertRules } from './alert-oracle.ts';
import { retentionMs, type Tenant, tenants } from './workload.ts';

export const natsSubjects = { spans: 'otel.spans', events: 'quorate.events.committed' };
/** How long an operation is retried. It is several times the longest fault. */
const retryDeadlineMs = 120_000;
const requestTimeoutMs = 15_000;
const nodeIds = createNodeIds(3);
export const restoredNodeId = 'restored';

/** An error that an injected fault can cause, so the operation is retried. */
export class TransientError extends Error {}

export const rethrowAsTransient = (error: unknown): never => {
  throw new TransientError(toError(error).message);
};

/** Repeats `attempt` while it throws a `TransientError`. Any other error, or the deadline, fails the run. */
export async function retry<Result>(description: string, attempt: () => Promise<Result>): Promise<Result> {
  const deadlineMs = performance.now() + retryDeadlineMs;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof TransientError)) throw error;
      if (performance.now() > deadlineMs)
        throw new Error(`${description} did not succeed within ${retryDeadlineMs / 1_000}s`, { cause: error });
    }
    await delay(1_000);
  }
}

export interface SendOptions {
  /** Each tenant has a client of the same name. The default is the administrator of the whole cluster. */
  readonly client?: Tenant;
  readonly selectedTenant?: Tenant;
  /** The default is the next running node. */
  readonly node?: LocalNode;
  readonly body?: Buffer;
  readonly contentType?: string;
  readonly accept?: string;
  /** A status that is expected besides 200. */
  readonly allowedStatus?: number;
}

interface DeploymentOptions {
  readonly directory: string;
  readonly program: string;
  readonly seed: number;
  /** Called if a node crashes or logs an error. */
  readonly onFailure: (error: Error) => void;
}

export class Deployment {
  readonly nats: NatsServer;
  readonly bucket = new MockBucket();
  readonly nodes: readonly LocalNode[];
  /** This node is paused but never killed, so anything that it leaks accumulates for the whole run. */
  readonly survivor: LocalNode;
  /** The survivor's most recent status. */
  lastStatus: ClusterStatus | null = null;
  readonly #options: DeploymentOptions;
  readonly #clients = new Map<string, HttpClient>();
  #rotation = 0;

  private constructor(options: DeploymentOptions, nats: NatsServer, cluster: LocalCluster) {
    this.#options = options;
    this.nats = nats;
    this.nodes = cluster.nodes;
    this.survivor = cluster.node(`n${1 + (options.seed % nodeIds.length)}`);
  }

  /** Starts the NATS server and the bucket, but not the nodes. All processes are killed when this one exits. */
  static async prepare(options: DeploymentOptions): Promise<Deployment> {
    const getPath = (name: string): string => join(options.directory, name);
    const authority = await TestAuthority.create();
    trustAuthorities(authority);
    for (const id of [...nodeIds, restoredNodeId])
      writeCertificates(getPath(`tls-${id}`), await authority.issueNodeCertificate(id), authority.certificate);
    writeFileSync(getPath('admin.token'), deriveTestToken('admin'));
    writeAuthFile(getPath('auth.json'), {
      tokens: [
        createTokenEntry('admin', ['admin', 'read', 'metrics'], { tenants: [anyTenant] }),
        ...tenants.map((tenant) => createTokenEntry(tenant, ['admin', 'read', 'write'], { tenants: [tenant] })),
      ],
    });
    writeFileSync(getPath('rules.yaml'), JSON.stringify({ rules: alertRules }));
    // Loading TypeScript would add a compiler to the memory of every thread.
    const preloadPath = getPath('preload.mjs');
    await build({ input: join(import.meta.dirname, 'preload.ts'), platform: 'node', output: { file: preloadPath } });
    const nats = await NatsServer.start(options.directory);
    process.on('exit', () => void nats.kill());
    const cluster = await prepareCluster(options, nodeIds, options.directory, {
      QUORATE_RETENTION: `${retentionMs / 1_000}s`,
      QUORATE_PACK_AFTER: '20s',
      QUORATE_ARCHIVE: getPath('archive'),
      QUORATE_ARCHIVE_EVERY: '30s',
      QUORATE_NATS: `nats://${nats.address}`,
      QUORATE_NATS_SUBJECT: natsSubjects.events,
      QUORATE_NATS_INGEST: natsSubjects.spans,
      QUORATE_ALERT_RULES: getPath('rules.yaml'),
      QUORATE_WORKERS: '2',
      // A large cache that filled up slowly would look like a leak.
      QUORATE_COLUMN_CACHE: '8MB',
      NODE_OPTIONS: `--import=${pathToFileURL(preloadPath).href}`,
    });
    const deployment = new Deployment(options, nats, cluster);
    deployment.bucket.pageSize = 1_000;
    await deployment.bucket.listen(options.directory);
    return deployment;
  }

  /** Gives a command the administrator's token, and access to the bucket. */
  get commandEnvironment(): Record<string, string> {
    return {
      ...createBucketEnvironment(`http://127.0.0.1:${this.bucket.port}`),
      QUORATE_TOKEN_FILE: this.getPath('admin.token'),
      QUORATE_CA_FILE: this.getPath('tls-n1/ca.crt'),
      TMPDIR: this.#options.directory,
    };
  }

  get archivePath(): string {
    return this.getPath('archive');
  }

  getPath(name: string): string {
    return join(this.#options.directory, name);
  }

  /** Prepares a single-node cluster on a restored data directory, with no retention, archive, NATS or rules. */
  prepareRestoredCluster(data: string): Promise<LocalCluster> {
    return prepareCluster(this.#options, [restoredNodeId], () => data, {});
  }

  pickNode(): LocalNode {
    const running = this.nodes.filter(({ process }) => process !== null);
    return running[this.#rotation++ % running.length] ?? this.survivor;
  }

  /** Sends one request. Throws `TransientError` if there is no response, or if the status asks for a retry. */
  async send(path: string, request: SendOptions = {}): Promise<BufferedResponse> {
    const { client = 'admin', node = this.pickNode(), body, contentType = 'application/json' } = request;
    const http = this.#clients.get(node.http) ?? new HttpClient(node.http);
    this.#clients.set(node.http, http);
    const headers = {
      ...asClient(client, request.selectedTenant),
      ...(body && { 'content-type': contentType }),
      ...(request.accept !== undefined && { accept: request.accept }),
    };
    const response = await http
      .send({ path, headers, timeoutMs: requestTimeoutMs, ...(body && { method: 'POST', body }) })
      .catch(rethrowAsTransient);
    if (response.status === 200 || response.status === request.allowedStatus) return response;
    const message = `${node.id} returned ${response.status} for ${path}: ${String(response.body)}`;
    // A kill or a pause must never damage data, even if another node could serve the request.
    const isTransient = [429, 503].includes(response.status) && !/"damaged"|"skippedFiles"/.test(message);
    throw isTransient ? new TransientError(message) : new Error(message);
  }

  async sendForJson<Body>(path: string, request: SendOptions = {}): Promise<Body> {
    return JSON.parse(String((await this.send(path, request)).body)) as Body;
  }

  fetchStatus(node = this.survivor): Promise<ClusterStatus> {
    return retry(`a status request to ${node.id}`, () => this.sendForJson('/api/v1/cluster', { node }));
  }

  /** Runs `quorate` as the administrator. Rejects, with the command's output, unless the exit code is 0. */
  async runCommand(...args: readonly string[]): Promise<void> {
    const env = {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUORATE_'))),
      ...this.commandEnvironment,
    };
    const { stdout, stderr, failed } = await promisify(execFile)(this.#options.program, args, {
      env,
      timeout: 5 * retryDeadlineMs,
    }).then(
      (output) => ({ ...output, failed: false }),
      (error: unknown) => ({ ...(error as { stdout: string; stderr: string }), failed: true }),
    );
    const summary = `quorate ${args.join(' ')} ${failed ? 'failed' : 'succeeded'}: ${(stdout + stderr).trim()}`;
    this.log(summary);
    if (failed) throw new Error(summary);
  }

  log(message: string): void {
    appendFileSync(this.getPath('log'), `${new Date().toISOString()} ${message}\n`);
  }
}

/** A logged error ends the run only after this delay, so that the rest of its stack trace reaches the log. */
const stackTraceGraceMs = 1_000;

async function prepareCluster(
  { directory, program, onFailure }: DeploymentOptions,
  nodes: readonly string[],
  data: string | (() => string),
  environment: Readonly<Record<string, string>>,
): Promise<LocalCluster> {
  const cluster = await LocalCluster.prepare({
    nodes,
    data,
    readyTimeoutMs: retryDeadlineMs,
    environment: (id) => ({
      QUORATE_TLS: join(directory, `tls-${id}`),
      QUORATE_PEER_TLS: join(directory, `tls-${id}`),
      QUORATE_AUTH: join(directory, 'auth.json'),
      ...environment,
    }),
    onLine: (id, line) => {
      // Every lookup produces an audit record.
      if (line.includes('"audit":"read"')) return;
      appendFileSync(join(directory, 'log'), `${id} ${line}\n`);
      // Only the levels info (30) and warn (40) are expected. Text that is not JSON comes from Node.js itself.
      if (!/^\{"level":[34]0,/.test(line))
        setTimeout(() => onFailure(new Error(`${id} logged an error: ${line}`)), stackTraceGraceMs);
    },
    onUnexpectedExit: ({ id, lastLines }, exitStatus) =>
      onFailure(new Error(`${id} crashed (${exitStatus}):\n${lastLines.join('\n')}`)),
  });
  for (const node of cluster.nodes) node.program = program;
  return cluster;
}
