/**
 * `cluster/bootstrap`: runs three to five nodes as local processes until Ctrl-C (run-nodes.ts). It prints a table of
 * their addresses, and prefixes each log line with its node's ID. If a node exits unexpectedly, that is reported and
 * the others keep running. `QUORATE_*` variables, such as QUORATE_RETENTION=7d, apply to every node, except for
 * settings that must differ between nodes.
 */
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import yargs from 'yargs';
import { createCertificates } from '../commands/auth/certificates-create.ts';
import { CommandError } from '../command.ts';
import { quoteForShell } from '../../common/shell-words.ts';
import { modes } from '../../raft/types.ts';
import { LocalCells, listCellPorts } from './cells.ts';
import { runContainers } from './containers.ts';
import { createNodeIds } from './local-cluster.ts';
import { isPortTaken } from './local-ports.ts';
import {
  waitForStopRequest,
  resolveClusterLayout,
  readMembers,
  printLine,
  runNodes,
  readSharedSettings,
} from './run-nodes.ts';
import { formatQuickStart, formatNodeTable, formatTrustInstructions } from './startup-messages.ts';

function parseIntegerFlag(name: string, text: string, min: number, max: number): number {
  const value = Number(text);
  if (text !== '' && Number.isInteger(value) && value >= min && value <= max) return value;
  throw new CommandError(`--${name}: ${JSON.stringify(text)} is not valid. Use an integer from ${min} to ${max}.`);
}

/**
 * Creates the nodes' certificates, and returns their directory. They are reissued at every start, so that they never
 * expire.
 */
async function createNodeCertificates(ids: readonly string[], dataDir: string): Promise<string> {
  const certificateDir = join(dataDir, 'certificates');
  await createCertificates({ ca: certificateDir, nodes: new Map(ids.map((id) => [id, []])), clients: [] });
  // This process must trust the CA, because it polls the nodes for readiness.
  setDefaultCACertificates([...getCACertificates(), readFileSync(join(certificateDir, 'ca.crt'), 'utf8')]);
  return certificateDir;
}

/** Runs several clusters behind a gateway. */
async function runCells(
  cellCount: number,
  flags: { data: string; nodes: string | undefined; 'base-port': string },
): Promise<void> {
  const nodeCount = flags.nodes === undefined ? null : parseIntegerFlag('nodes', flags.nodes, 1, 5);
  const basePort = parseIntegerFlag('base-port', flags['base-port'], 1, 65_535 - 100 * (cellCount + 1));
  const dataDir = resolve(flags.data);
  const nodeIdsByCell = await Promise.all(
    Array.from({ length: cellCount }, async (_, index) => {
      const members = await readMembers(join(dataDir, `c${index + 1}`), nodeCount);
      return members?.ids ?? createNodeIds(nodeCount ?? 3);
    }),
  );
  for (const port of listCellPorts(basePort, nodeIdsByCell))
    if (await isPortTaken(port))
      throw new CommandError(
        `Port ${port} is in use by another program. Stop that program, or choose another --base-port.`,
      );
  const cells = await LocalCells.prepare({
    dataDir,
    nodeIdsByCell,
    basePort,
    environment: readSharedSettings(),
    onLine: printLine,
  });
  const stopRequested = waitForStopRequest(() => cells.killWithoutWaiting());
  try {
    const outcome = await Promise.race([cells.start().then(() => 'serving' as const), stopRequested]);
    if (outcome === 'serving') {
      process.stdout.write(
        `\n${cells.description}\n\nAll cells are ready. Press Ctrl-C to stop them. The data is kept.\n\n`,
      );
      await stopRequested;
    }
  } finally {
    await cells.stop();
  }
  process.stdout.write('All nodes have stopped.\n');
  process.exit(0);
}

async function main(): Promise<void> {
  const flags = await yargs(process.argv.slice(2))
    .scriptName('cluster/bootstrap')
    .usage(
      '$0 [options]\n\nStarts a cluster of three to five nodes on this machine, and runs it until Ctrl-C. Environment variables such as QUORATE_RETENTION=7d apply to all nodes. See docs/configuration.md.',
    )
    .options({
      nodes: {
        type: 'string',
        requiresArg: true,
        description: 'Number of nodes in a new cluster, 3 to 5. An existing cluster keeps its members',
        defaultDescription: '3',
      },
      mode: {
        choices: modes,
        requiresArg: true,
        description:
          'Replication mode of a new cluster. cp acknowledges spans once a quorum has them on disk; ap acknowledges once one node has them, and replicates in the background',
        defaultDescription: 'cp',
      },
      data: {
        type: 'string',
        default: 'data',
        requiresArg: true,
        description: 'Data directory. Each node uses a subdirectory named after its ID',
      },
      tls: {
        type: 'boolean',
        description: 'Generates certificates in DATA/certificates and requires TLS on all ports',
      },
      'base-port': {
        type: 'string',
        default: '4317',
        requiresArg: true,
        description:
          'First port. Node n1 uses it for gRPC, and the next two for HTTP and peer traffic. The ports increase by 10 for each subsequent node',
      },
      cells: {
        type: 'string',
        requiresArg: true,
        description:
          'Starts 2 to 5 clusters (cells) behind one gateway, which listens on the first ports. Use --nodes 1 for single-node cells. See docs/cells.md',
      },
      docker: {
        type: 'boolean',
        description:
          'Runs three nodes and Prometheus in containers, as configured in cluster/compose.yaml. Cannot be combined with other options',
      },
    } as const)
    .parserConfiguration({ 'camel-case-expansion': false, 'parse-numbers': false, 'duplicate-arguments-array': false })
    .strict()
    .fail(false)
    .parseAsync();
  if (flags.docker === true) {
    if (process.argv.length > 3)
      throw new CommandError(
        '--docker cannot be combined with other options. Change the settings in cluster/compose.yaml.',
      );
    return runContainers();
  }
  if (flags.cells !== undefined) {
    if (flags.tls === true || flags.mode !== undefined)
      throw new CommandError('--cells cannot be combined with --tls or --mode.');
    return runCells(parseIntegerFlag('cells', flags.cells, 2, 5), flags);
  }
  const nodeCount = flags.nodes === undefined ? null : parseIntegerFlag('nodes', flags.nodes, 3, 5);
  const basePort = parseIntegerFlag('base-port', flags['base-port'], 1, 65_535 - 10 * (nodeCount ?? 3));
  const dataDir = resolve(flags.data);
  const layout = await resolveClusterLayout(dataDir, nodeCount, basePort);
  const certificateDir = flags.tls === true ? await createNodeCertificates(layout.ids, dataDir) : null;
  const accessFlags = certificateDir === null ? '' : ` --ca-file ${quoteForShell(join(certificateDir, 'ca.crt'))}`;
  return runNodes({
    ...layout,
    environment: (id) => ({
      ...readSharedSettings(),
      ...(flags.mode === undefined ? {} : { QUORATE_MODE: flags.mode }),
      ...(certificateDir === null
        ? {}
        : { QUORATE_TLS: join(certificateDir, id), QUORATE_PEER_TLS: join(certificateDir, id) }),
    }),
    formatReadyMessage: async (cluster) => `${formatNodeTable(cluster.nodes)}

The cluster is ready. Press Ctrl-C to stop it. The data is kept.

${await formatQuickStart(cluster, accessFlags)}${formatTrustInstructions(certificateDir, cluster)}`,
  });
}

try {
  await main();
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exit(1);
}
