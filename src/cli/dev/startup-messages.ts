/**
 * The text that is printed once a local cluster runs: its addresses, commands to copy, and what to do if data is
 * missing.
 */
import { join } from 'node:path';
import { formatTable } from '../output/table.ts';
import { getManualPagePath, programCommand } from '../../common/program-files.ts';
import { quoteForShell } from '../../common/shell-words.ts';
import type { LocalCluster } from './local-cluster.ts';
import type { LocalMembers } from './local-members.ts';
import type { LocalNode } from './local-node.ts';

export function formatNodeTable(nodes: readonly LocalNode[]): string {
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

/** Returns the leader, or null if no node reports one. With `--auth`, nodes reject this unauthenticated request. */
async function findLeader({ nodes }: LocalCluster): Promise<LocalNode | null> {
  for (const { http } of nodes) {
    try {
      const response = await fetch(`${http}/api/v1/cluster`, { signal: AbortSignal.timeout(2_000) });
      const status = (await response.json()) as { readonly leader?: string | null };
      const leader = nodes.find(({ id }) => id === status.leader);
      if (leader !== undefined) return leader;
    } catch {
      // Try the next node.
    }
  }
  return null;
}

/**
 * Returns a command that kills the leader. Returns null in a container, which has no `kill`, and for a single node,
 * which has no successor.
 */
export async function getKillLeaderCommand(cluster: LocalCluster): Promise<string | null> {
  if (process.pid === 1 || cluster.nodes.length === 1) return null;
  const leader = await findLeader(cluster);
  return leader === null ? null : `kill -9 ${leader.process?.pid}`;
}

/** Lists the web UI and commands to copy. `accessFlags` are the flags that a command needs to reach the nodes. */
export async function formatQuickStart(cluster: LocalCluster, accessFlags = ''): Promise<string> {
  const [firstNode] = cluster.nodes;
  const http = firstNode?.http;
  const urlFlag = http === 'http://localhost:4318' ? '' : ` --url ${quoteForShell(http ?? '')}`;
  const killCommand = await getKillLeaderCommand(cluster);
  const lines = [
    ['Web UI', `${http}/`],
    ['Send', `export OTEL_EXPORTER_OTLP_ENDPOINT=${quoteForShell(http ?? '')}`],
    ['', `export OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf   # gRPC is at ${firstNode?.grpc}`],
    ['', 'export OTEL_METRICS_EXPORTER=none'],
    ['Find', `${programCommand} trace search${urlFlag}${accessFlags}`],
    ...(killCommand === null
      ? []
      : [['Break it', `${killCommand}   # kills the leader; no acknowledged span is lost`]]),
  ];
  return lines.map(([name = '', text = '']) => `  ${name.padEnd(10)}${text}`).join('\n');
}

/** Explains how to make clients trust the nodes' CA. */
export function formatTrustInstructions(certificateDir: string | null, { nodes }: LocalCluster): string {
  if (certificateDir === null) return '';
  const caPath = join(certificateDir, 'ca.crt');
  return `

Clients must trust ${caPath}, for example:
  export OTEL_EXPORTER_OTLP_CERTIFICATE=${quoteForShell(caPath)}
  ${programCommand} cluster status --ca-file ${quoteForShell(caPath)} --url ${nodes[0]?.http}`;
}

/**
 * Explains what to do when a majority of the data directories is missing. The remaining data can be read, but only the
 * operator can decide to recover from it.
 */
export function formatLostQuorumInstructions(
  { idsWithData, idsWithoutData }: LocalMembers,
  cluster: LocalCluster,
): string {
  const nodes = idsWithData.map((id) => cluster.node(id));
  const addresses = cluster.nodes.map(({ id, peer }) => `${id}=${peer}`).join(',');
  return `The cluster cannot accept spans: data is missing for ${idsWithoutData.join(' and ')}, and ${idsWithData.join(' and ')} alone cannot form a quorum.

- If you still have the missing directories, press Ctrl-C, restore them, and run this command again.
- If they are permanently lost, press Ctrl-C and recover from the remaining data (${getManualPagePath('backup')}):
  ${programCommand} recover --data ${quoteForShell(nodes.map(({ data }) => data).join(','))} --cluster ${quoteForShell(addresses)}
- In the meantime, you can still read traces:
  ${programCommand} trace get TRACE_ID --consistency stale --url ${nodes[0]?.http}`;
}
