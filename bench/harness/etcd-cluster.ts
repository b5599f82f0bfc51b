/**
 * A three-member etcd cluster (Debian's package) on free ports, with its data on the disk under test. It uses etcd's
 * defaults, so a put is acknowledged once a majority has synced it to the WAL. Only the backend quota is raised, so
 * that long runs do not exceed it.
 *
 * Each round starts a new cluster, because etcd keeps the values of its last 100,000 puts in memory, which would reach
 * several GB in a long run.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { allocateNodePorts } from '../../src/cli/dev/local-ports.ts';
import { LoadGenerator } from '../load/generator.ts';
import { type LoadSpec, type LoadResult, spansPerBatch } from '../load/load-messages.ts';
import { exitWithUsageError } from './command-line.ts';
import type { SystemUnderTest } from './system-under-test.ts';

const quotaBytes = 8 * 1024 ** 3;
const startTimeoutMs = 30_000;
const stopTimeoutMs = 5_000;
const pollIntervalMs = 50;

interface Member {
  readonly id: string;
  /** `HOST:PORT` for clients. */
  readonly clientAddress: string;
  readonly peer: string;
  readonly dataDir: string;
}

/** Returns etcd's version line, such as `etcd Version: 3.4.23`. Exits with an error if etcd is not installed. */
export function getEtcdVersion(): string {
  try {
    return execFileSync('etcd', ['--version'], { encoding: 'utf8' }).split('\n')[0] ?? '';
  } catch {
    return exitWithUsageError(
      'etcd was not found: install it (apt-get install etcd-server), or select sections that do not need it (ONLY=small,failover).',
    );
  }
}

export class EtcdCluster implements SystemUnderTest {
  readonly name = 'etcd';
  #generator: LoadGenerator | undefined;
  readonly directory: string;
  readonly #members: readonly Member[];
  readonly #processes = new Map<string, ChildProcess>();
  readonly #onExit = (): void => {
    for (const child of this.#processes.values()) child.kill('SIGKILL');
  };

  private constructor(directory: string, members: readonly Member[]) {
    this.directory = directory;
    this.#members = members;
    process.on('exit', this.#onExit);
  }

  /** Starts the members in an empty `directory` and waits for a leader. Stops them if startup fails. */
  static async start(directory: string): Promise<EtcdCluster> {
    const ports = await allocateNodePorts(3);
    mkdirSync(directory, { recursive: true });
    const members = ports.map(({ grpc, peer }, n) => {
      const id = `e${n + 1}`;
      return { id, clientAddress: `127.0.0.1:${grpc}`, peer: `127.0.0.1:${peer}`, dataDir: join(directory, id) };
    });
    const cluster = new EtcdCluster(directory, members);
    try {
      for (const member of members) cluster.#spawn(member);
      await cluster.#waitForLeader();
      cluster.#generator = new LoadGenerator();
      const { leader } = await cluster.getLeader();
      const target = { kind: 'etcd', leader: members.find(({ id }) => id === leader)?.clientAddress ?? '' } as const;
      await cluster.#generator.setUp({ target, batches: 96, spansPerBatch, seed: 1 });
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  get servers(): { id: string; pid: number }[] {
    return [...this.#processes].map(([id, { pid = 0 }]) => ({ id, pid }));
  }

  async runLoad(spec: LoadSpec): Promise<LoadResult> {
    if (this.#generator === undefined) throw new Error('etcd has not started');
    return this.#generator.run(spec);
  }

  async takeLoopDelayP99Ms(): Promise<number> {
    return Number.NaN;
  }

  async getLeader(): Promise<{ term: number; leader: string }> {
    const statuses = await Promise.all(
      this.#members.map(async (member) => ({ member, ...(await fetchStatus(member)) })),
    );
    const newest = statuses.toSorted((a, b) => b.term - a.term)[0];
    const leader = statuses.find(({ memberId }) => memberId === newest?.leader);
    return { term: newest?.term ?? 0, leader: leader?.member.id ?? '' };
  }

  /** Stops all members and removes their data. */
  async stop(): Promise<void> {
    this.#generator?.stop();
    await Promise.all(
      [...this.#processes.values()].map(async (child) => {
        if (child.exitCode !== null || child.signalCode !== null) return;
        const exited = once(child, 'exit');
        child.kill('SIGTERM');
        const killTimer = setTimeout(() => child.kill('SIGKILL'), stopTimeoutMs);
        await exited;
        clearTimeout(killTimer);
      }),
    );
    this.#processes.clear();
    process.off('exit', this.#onExit);
    rmSync(this.directory, { recursive: true, force: true });
  }

  #spawn({ id, clientAddress, peer, dataDir }: Member): void {
    const logFd = openSync(`${dataDir}.log`, 'a');
    const peers = this.#members.map((member) => `${member.id}=http://${member.peer}`).join(',');
    const flags = {
      name: id,
      'data-dir': dataDir,
      'listen-client-urls': `http://${clientAddress}`,
      'advertise-client-urls': `http://${clientAddress}`,
      'listen-peer-urls': `http://${peer}`,
      'initial-advertise-peer-urls': `http://${peer}`,
      'initial-cluster': peers,
      'initial-cluster-state': 'new',
      'quota-backend-bytes': String(quotaBytes),
      logger: 'zap',
      'log-level': 'warn',
    };
    const child = spawn(
      'etcd',
      Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
      // Each member gets its own process group, so that Ctrl-C signals only the benchmark, which then stops them.
      { stdio: ['ignore', logFd, logFd], detached: true, env: getCleanEnvironment() },
    );
    child.on('error', () => undefined);
    closeSync(logFd);
    this.#processes.set(id, child);
  }

  async #waitForLeader(): Promise<void> {
    const deadlineMs = performance.now() + startTimeoutMs;
    for (;;) {
      const { leader } = await this.getLeader().catch(() => ({ leader: '' }));
      if (leader !== '') return;
      if (performance.now() > deadlineMs) {
        const logTails = this.#members
          .map(({ dataDir }) => readFileSync(`${dataDir}.log`, 'utf8').slice(-500))
          .join('\n');
        throw new Error(`etcd did not elect a leader within ${startTimeoutMs / 1_000} s; last log lines:\n${logTails}`);
      }
      await delay(pollIntervalMs);
    }
  }
}

async function fetchStatus({ clientAddress }: Member): Promise<{ memberId: string; leader: string; term: number }> {
  const response = await fetch(`http://${clientAddress}/v3/maintenance/status`, { method: 'POST', body: '{}' });
  const status = (await response.json()) as { header: { member_id: string }; leader?: string; raftTerm?: string };
  return { memberId: status.header.member_id, leader: status.leader ?? '', term: Number(status.raftTerm ?? 0) };
}

/** Returns the environment without ETCD_* variables, which etcd would treat as flags. */
function getCleanEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('ETCD_')));
}
