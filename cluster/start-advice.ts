/** What people read once a local cluster runs: where it is, what to copy, and what to do when data is missing. */
import { join } from 'node:path';
import { formatTable } from '../src/cli/output/table.ts';
import { manualPage, programName } from '../src/common/program-files.ts';
import type { LocalCluster } from './local-cluster.ts';
import type { LocalMembers } from './local-members.ts';
import type { LocalNode } from './local-node.ts';

export function nodeTable(nodes: readonly LocalNode[]): string {
  const rows = nodes.map(({ id, grpc, http, peer, data }) => [
    id,
    `${new URL(http).protocol}//${grpc}`,
    `${http}/v1/traces`,
    http,
    peer,
    data,
  ]);
  return formatTable(['ID', 'OTLP/GRPC', 'OTLP/HTTP', 'API', 'PEER', 'DATA'], rows);
}

/** The node that leads; null if nobody says. With --auth, a node tells this only to clients that it knows. */
async function leaderOf({ nodes }: LocalCluster): Promise<LocalNode | null> {
  for (const { http } of nodes) {
    try {
      const response = await fetch(`${http}/api/v1/cluster`, { signal: AbortSignal.timeout(2_000) });
      const view = (await response.json()) as { readonly leader?: string | null };
      const leader = nodes.find(({ id }) => id === view.leader);
      if (leader !== undefined) return leader;
    } catch {
      // Another node may know.
    }
  }
  return null;
}

/** The command that kills the leader. A container has no `kill`, and a single node has nobody who goes on. */
export async function killingLeader(cluster: LocalCluster): Promise<string | null> {
  if (process.pid === 1 || cluster.nodes.length === 1) return null;
  const leader = await leaderOf(cluster);
  return leader === null ? null : `kill -9 ${leader.process?.pid}`;
}

/** The web UI, and lines to copy. `access` has the flags without which no command reaches the nodes. */
export async function nextSteps(cluster: LocalCluster, access = ''): Promise<string> {
  const [first] = cluster.nodes;
  const http = first?.http;
  const url = http === 'http://localhost:4318' ? '' : ` --url ${http}`;
  const killing = await killingLeader(cluster);
  const lines = [
    ['Web UI', `${http}/`],
    ['Send', `export OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=${http}/v1/traces`],
    ['', `export OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf   # gRPC is at ${first?.grpc}`],
    ['', 'export OTEL_METRICS_EXPORTER=none OTEL_LOGS_EXPORTER=none'],
    ['Find', `${programName} trace search${url}${access}`],
    ...(killing === null ? [] : [['Break it', `${killing}   # the leader. Nothing that was acknowledged is lost`]]),
  ];
  return lines.map(([name = '', text = '']) => `  ${name.padEnd(10)}${text}`).join('\n');
}

/** How clients come to trust the nodes. */
export function trustAdvice(certificates: string | null, { nodes }: LocalCluster): string {
  if (certificates === null) return '';
  const ca = join(certificates, 'ca.crt');
  return `

Clients must trust ${ca}, for example:
  export OTEL_EXPORTER_OTLP_CERTIFICATE=${ca}
  ${programName} cluster status --ca-file ${ca} --url ${nodes[0]?.http}`;
}

/**
 * The advice when a majority of the data directories is missing. The data that is left can be read, but only the
 * operator can decide to go on with it.
 */
export function adviceFor({ kept, lost }: LocalMembers, cluster: LocalCluster): string {
  const nodes = kept.map((id) => cluster.node(id));
  const addresses = cluster.nodes.map(({ id, peer }) => `${id}=${peer}`).join(',');
  return `The cluster cannot take spans: the data of ${lost.join(' and ')} is missing, and ${kept.join(' and ')} alone cannot decide.

- If the missing directories can be found, press Ctrl-C, put them back, and run this command again.
- If they are lost for good, press Ctrl-C, and go on with the data that is left (${manualPage('recover')}):
  ${programName} recover --data ${nodes.map(({ data }) => data).join(',')} --cluster ${addresses}
- Until then, traces can be read:
  ${programName} trace get TRACE_ID --consistency stale --url ${nodes[0]?.http}`;
}
