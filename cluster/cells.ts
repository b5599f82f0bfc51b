/**
 * `cluster/bootstrap --cells 3`: several clusters behind one gateway, as local processes (docs/cells.md). Cell c1 keeps its data
 * in DATA/c1, and so on. DATA/cells.json names the cells to the gateway, and may be changed while it runs.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatTable } from '../src/cli/output/table.ts';
import { LocalCluster, type LocalClusterOptions, portsAbove } from './local-cluster.ts';
import { LocalGateway } from './local-gateway.ts';

export interface LocalCellsOptions extends Pick<LocalClusterOptions, 'environment'> {
  readonly data: string;
  /** The ids of the nodes of each cell. */
  readonly nodes: readonly (readonly string[])[];
  /** The gateway has gRPC there, and HTTP one port above. */
  readonly basePort: number;
  /** `id`: `c1 n2`, or `gateway`. */
  readonly onLine: (id: string, line: string) => void;
}

/** The first port of each cell. */
export const portOfCell = (basePort: number, at: number): number => basePort + 100 * (at + 1);

export class LocalCells {
  readonly clusters: readonly LocalCluster[];
  readonly gateway: LocalGateway;
  readonly #file: string;

  private constructor(clusters: readonly LocalCluster[], gateway: LocalGateway, file: string) {
    this.clusters = clusters;
    this.gateway = gateway;
    this.#file = file;
  }

  /** Starts nothing yet. */
  static async prepare({ data, nodes, basePort, environment = {}, onLine }: LocalCellsOptions): Promise<LocalCells> {
    const died = (id: string, end: string): void =>
      void process.stdout.write(`${id} stopped by itself (${end}). All others go on.\n`);
    const clusters = await Promise.all(
      nodes.map((ids, at) =>
        LocalCluster.prepare({
          environment,
          nodes: ids,
          data: join(data, `c${at + 1}`),
          basePort: portOfCell(basePort, at),
          onLine: (id, line) => onLine(`c${at + 1} ${id}`, line),
          onDeath: ({ id }, end) => died(`c${at + 1} ${id}`, end),
        }),
      ),
    );
    const file = join(data, 'cells.json');
    const gateway = new LocalGateway({
      id: 'gateway',
      behind: ['--cells', file],
      grpc: `localhost:${basePort}`,
      http: `localhost:${basePort + 1}`,
      environment: { QUORATE_LOG_LEVEL: 'warn' },
      onLine,
      onDeath: ({ id }, end) => died(id, end),
    });
    return new LocalCells(clusters, gateway, file);
  }

  /** One cell after the other: many nodes that start at once would keep one another from an election. */
  async start(): Promise<void> {
    const cells = this.clusters.map(({ nodes }, at) => ({
      name: `c${at + 1}`,
      state: 'write',
      urls: nodes.map(({ http }) => http),
    }));
    mkdirSync(join(this.#file, '..'), { recursive: true });
    writeFileSync(this.#file, `${JSON.stringify({ cells }, null, 2)}\n`);
    for (const cluster of this.clusters) await cluster.startAll();
    await this.gateway.start();
  }

  /** Ends all processes at once. */
  abandon(): void {
    for (const { nodes } of this.clusters) for (const node of nodes) node.abandon();
    this.gateway.abandon();
  }

  async stop(): Promise<void> {
    await this.gateway.stop();
    await Promise.all(this.clusters.map((cluster) => cluster.stop()));
  }

  /** What people need to know to use them. */
  get description(): string {
    const rows = this.clusters.flatMap(({ nodes }, at) =>
      nodes.map(({ id, http, data, process: one }) => [`c${at + 1}`, id, http, String(one?.pid ?? ''), data]),
    );
    const { http, grpc } = this.gateway;
    return `${formatTable(['CELL', 'ID', 'API', 'PROCESS', 'DATA'], rows)}

The gateway makes them look like one: send to ${http}/v1/traces or http://${grpc}, and open ${http}/
To kill cell c1 whole: kill -9 ${(this.clusters[0]?.nodes ?? []).map(({ process: one }) => one?.pid).join(' ')}
To let c1 take no more exports, give it the state "read" in ${this.#file}`;
  }
}

/** All ports that the gateway and these nodes need. */
export function portsOfCells(basePort: number, nodes: readonly (readonly string[])[]): number[] {
  const cells = nodes.flatMap((ids, at) => portsAbove(portOfCell(basePort, at), ids));
  return [basePort, basePort + 1, ...cells.flatMap(({ grpc, http, peer }) => [grpc, http, peer])];
}
