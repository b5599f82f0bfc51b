/** The three nodes of a scale run, whose data outlives the process. */
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { Deletion } from '../../src/common/api-types.ts';
import { hourMs } from '../../src/common/units.ts';
import { HttpClient } from '../../test/support/http.ts';
import { fetchPackingStatus } from '../../test/support/node-packing.ts';
import { eventually, QuorateClient, waitForLeader } from '../../test/support/quorate-client.ts';
import { fetchJson } from '../harness/clients.ts';

/** Far below the default, so that the run does not wait for spans to age. */
export const packAfterMs = 10_000;
export const longWait = { timeoutMs: 6 * hourMs, intervalMs: 100 };

export class ScaleCluster {
  readonly local: LocalCluster;
  readonly #clients: ReadonlyMap<LocalNode, { readonly api: QuorateClient; readonly http: HttpClient }>;

  private constructor(local: LocalCluster) {
    this.local = local;
    this.#clients = new Map(
      local.nodes.map((node) => [
        node,
        { api: new QuorateClient({ id: node.id, url: node.http }), http: new HttpClient(node.http) },
      ]),
    );
  }

  /**
   * Starts the nodes and waits until they are ready, which includes finishing any reindex or node replacement from an
   * interrupted benchmark run.
   */
  static async start(directory: string): Promise<ScaleCluster> {
    const local = await LocalCluster.prepare({
      data: directory,
      environment: { QUORATE_PACK_AFTER: `${packAfterMs}ms` },
      readyTimeoutMs: longWait.timeoutMs,
      onUnexpectedExit: ({ id, lastLines }, exitStatus) => {
        console.error([`${id} exited unexpectedly (${exitStatus}):`, ...lastLines].join('\n'));
        process.exit(1);
      },
    });
    await local.startAll();
    return new ScaleCluster(local);
  }

  get nodes(): readonly LocalNode[] {
    return this.local.nodes;
  }

  /** Returns the nodes in turn as `n` increases. */
  pickNode(n: number): LocalNode {
    return this.nodes[n % this.nodes.length] as LocalNode;
  }

  getClients(node: LocalNode): { readonly api: QuorateClient; readonly http: HttpClient } {
    const clients = this.#clients.get(node);
    if (clients === undefined) throw new Error(`unknown node ${node.id}`);
    return clients;
  }

  async findRoles(): Promise<{ leader: LocalNode; follower: LocalNode; term: number }> {
    const { id, term } = await waitForLeader(this.nodes.map((node) => this.getClients(node).api));
    return { leader: this.local.node(id), follower: this.nodes.find((node) => node.id !== id) as LocalNode, term };
  }

  async listDeletions(): Promise<readonly Deletion[]> {
    const { http } = this.getClients(this.pickNode(0));
    return (await fetchJson<{ deletions: Deletion[] }>(http, '/api/v1/deletions')).deletions;
  }

  /** Returns the largest packing backlog of any node. Rejects if packing has failed. */
  async fetchPendingBytes(): Promise<number> {
    return Math.max(...(await Promise.all(this.nodes.map(fetchPackingStatus))).map(({ pendingBytes }) => pendingBytes));
  }

  /** Resolves once all nodes are voters, and have no packing or purging left to do. */
  async settle(): Promise<void> {
    const isSettled = async (): Promise<boolean> => {
      const { members } = await fetchJson<{ members: { learner: boolean; ready: boolean | null }[] }>(
        this.getClients(this.pickNode(0)).http,
        '/api/v1/cluster',
      );
      return (
        members.length === this.nodes.length &&
        members.every(({ learner, ready }) => !learner && ready === true) &&
        (await this.listDeletions()).every(({ nodes }) => nodes.every(({ state }) => state === 'clean')) &&
        (await this.fetchPendingBytes()) === 0
      );
    };
    await eventually('the cluster to settle', isSettled, { ...longWait, intervalMs: 250 });
  }

  /** Restarts the nodes one at a time, and waits for the cluster to settle. */
  async restart(): Promise<void> {
    for (const node of this.nodes) {
      await node.stop();
      await node.start();
    }
    await this.settle();
  }

  async stop(): Promise<void> {
    for (const { api, http } of this.#clients.values()) for (const client of [api, http]) client.close();
    await this.local.stop();
  }
}
