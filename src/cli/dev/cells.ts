/**
 * `cluster/bootstrap --cells 3`: runs several clusters behind one gateway, as local processes (docs/cells.md). Cell c1
 * keeps its data in DATA/c1, and so on. DATA/cells.json lists the cells for the gateway, and may be edited while it
 * runs.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatTable } from '../output/table.ts';
import { LocalCluster, type LocalClusterOptions, assignPorts } from './local-cluster.ts';
import { LocalGateway } from './local-gateway.ts';

export interface LocalCellsOptions extends Pick<LocalClusterOptions, 'environment'> {
  readonly dataDir: string;
  readonly nodeIdsByCell: readonly (readonly string[])[];
  /** The gateway's gRPC port. Its HTTP port is the next one. */
  readonly basePort: number;
  /** Receives each output line. `id` is, for example, `c1 n2` or `gateway`. */
  readonly onLine: (id: string, line: string) => void;
}

const getCellBasePort = (basePort: number, index: number): number => basePort + 100 * (index + 1);

export class LocalCells {
  readonly clusters: readonly LocalCluster[];
  readonly gateway: LocalGateway;
  readonly #cellsFile: string;

  private constructor(clusters: readonly LocalCluster[], gateway: LocalGateway, cellsFile: string) {
    this.clusters = clusters;
    this.gateway = gateway;
    this.#cellsFile = cellsFile;
  }

  /** Creates the clusters and the gateway, without starting them. */
  static async prepare({
    dataDir,
    nodeIdsByCell,
    basePort,
    environment = {},
    onLine,
  }: LocalCellsOptions): Promise<LocalCells> {
    const reportExit = (id: string, exitStatus: string): void =>
      void process.stdout.write(`${id} exited unexpectedly (${exitStatus}). Other processes are left running.\n`);
    const clusters = await Promise.all(
      nodeIdsByCell.map((ids, index) =>
        LocalCluster.prepare({
          environment,
          nodes: ids,
          data: join(dataDir, `c${index + 1}`),
          basePort: getCellBasePort(basePort, index),
          onLine: (id, line) => onLine(`c${index + 1} ${id}`, line),
          onUnexpectedExit: ({ id }, exitStatus) => reportExit(`c${index + 1} ${id}`, exitStatus),
        }),
      ),
    );
    const cellsFile = join(dataDir, 'cells.json');
    const gateway = new LocalGateway({
      id: 'gateway',
      backendFlags: ['--cells', cellsFile],
      grpc: `localhost:${basePort}`,
      http: `localhost:${basePort + 1}`,
      environment: { QUORATE_LOG_LEVEL: 'warn' },
      onLine,
      onUnexpectedExit: ({ id }, exitStatus) => reportExit(id, exitStatus),
    });
    return new LocalCells(clusters, gateway, cellsFile);
  }

  /** Starts the cells sequentially, because many nodes starting at once would delay each other's elections. */
  async start(): Promise<void> {
    const cells = this.clusters.map(({ nodes }, index) => ({
      name: `c${index + 1}`,
      state: 'write',
      urls: nodes.map(({ http }) => http),
    }));
    mkdirSync(join(this.#cellsFile, '..'), { recursive: true });
    writeFileSync(this.#cellsFile, `${JSON.stringify({ cells }, null, 2)}\n`);
    for (const cluster of this.clusters) await cluster.startAll();
    await this.gateway.start();
  }

  /** Kills all processes. */
  killWithoutWaiting(): void {
    for (const { nodes } of this.clusters) for (const node of nodes) node.killWithoutWaiting();
    this.gateway.killWithoutWaiting();
  }

  async stop(): Promise<void> {
    await this.gateway.stop();
    await Promise.all(this.clusters.map((cluster) => cluster.stop()));
  }

  /** A table of the nodes, followed by usage instructions. */
  get description(): string {
    const rows = this.clusters.flatMap(({ nodes }, index) =>
      nodes.map(({ id, http, data, process: child }) => [`c${index + 1}`, id, http, String(child?.pid ?? ''), data]),
    );
    const { http, grpc } = this.gateway;
    return `${formatTable(['CELL', 'ID', 'API', 'PROCESS', 'DATA'], rows)}

The gateway serves all cells as one store. Send spans to ${http}/v1/traces or http://${grpc}, and open ${http}/
To kill all nodes in cell c1: kill -9 ${(this.clusters[0]?.nodes ?? []).map(({ process: child }) => child?.pid).join(' ')}
To stop sending exports to c1, set its state to "read" in ${this.#cellsFile}`;
  }
}

/** Returns all ports that the gateway and these nodes need. */
export function listCellPorts(basePort: number, nodeIdsByCell: readonly (readonly string[])[]): number[] {
  const nodePorts = nodeIdsByCell.flatMap((ids, index) => assignPorts(getCellBasePort(basePort, index), ids));
  return [basePort, basePort + 1, ...nodePorts.flatMap(({ grpc, http, peer }) => [grpc, http, peer])];
}
