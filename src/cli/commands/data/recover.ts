/**
 * `quorate recover`: recovers a cluster that has lost its quorum. It shows a table of the remaining data, and with
 * `--yes` creates a single-node cluster from the longest log. It reads copies of the directories, and refuses to run
 * while anything accepts connections at a voter's address. docs/backup.md is the runbook.
 */
import { resolve } from 'node:path';
import { quoteForShell } from '../../../common/shell-words.ts';
import type { ResolvedSettings } from '../../../config/command-flags.ts';
import { parseNodeId, createBooleanSetting } from '../../../config/flag-values.ts';
import { nodeSettings } from '../../../config/node-flags.ts';
import { ConfigError, InvalidValue, defineSettings } from '../../../config/settings.ts';
import { parseHostPort, formatAddress } from '../../../platform/pipe.ts';
import { preserveDataOwner } from '../../../platform/real/data-owner.ts';
import { withDirectoryCopy } from '../../../platform/real/directory-copy.ts';
import { RealPipeNetwork } from '../../../platform/real/pipe.ts';
import { openRealPlatform } from '../../../platform/real/platform.ts';
import { asNodeId, type LogPosition, toNodeId } from '../../../raft/types.ts';
import { type CarryOverPlan, planCarryOver } from '../../../recovery/compliance-state.ts';
import { recoverDirectory } from '../../../recovery/recover-directory.ts';
import { planRecovery, type RecoveryPlan } from '../../../recovery/recovery-plan.ts';
import { readRecoverySource, type RecoverySource } from '../../../recovery/recovery-source.ts';
import { defineCommand, CommandError, formatDocsCommand } from '../../command.ts';
import { describePreservedState, takeOverInstructions } from './inherited-state.ts';
import { formatTable } from '../../output/table.ts';

/**
 * A voter that accepts no connection within this time counts as stopped. It could also be partitioned, so
 * docs/backup.md requires the operator to confirm that it is stopped.
 */
const connectTimeoutMs = 3_000;

type RecoverSettings = ResolvedSettings<typeof recoverSettings>;
type Source = Awaited<ReturnType<typeof readRecoverySource>>;

export const recoverSettings = defineSettings({
  data: {
    kind: 'list',
    placeholder: 'DIR,...',
    onRepeat: 'combine',
    description:
      'Comma-separated data directories of the stopped nodes. List every surviving directory, or a copy of it.',
    parse: (text) => {
      const directories = text.split(',');
      return directories.includes('')
        ? new InvalidValue('is not a list of directories. Use DIR or DIR,DIR,...')
        : directories.map((path) => resolve(path));
    },
    requiredHint: 'DIR, the data directory of a stopped node',
  },
  keep: {
    kind: 'scalar',
    placeholder: 'ID',
    description: 'Node whose data to keep.',
    parse: parseNodeId,
    default: '<the node with the longest log>',
  },
  cluster: {
    ...nodeSettings.cluster,
    description:
      'Addresses of all voters, as passed to `quorate start`. Used to check that none of them is still running.',
    default: '<the addresses in the log>',
  },
  'accept-loss': createBooleanSetting(
    'Recovers from the node specified by --keep even if another node has more data, or the list of legal holds is incomplete. The additional data and the missing holds are lost.',
  ),
  yes: createBooleanSetting(
    'Performs the recovery, which modifies the data directory. Without --yes, the command is a dry run.',
  ),
});

export const recoverCommand = defineCommand({
  command: 'recover',
  describe: "Rebuild a cluster from one node's data after permanent loss of quorum (last resort)",
  settings: recoverSettings,
  epilogue: `This command can lose acknowledged spans. Before you run it, read ${formatDocsCommand('backup')}, which explains when and how to use it.`,
  run: async (settings) => {
    // yargs would use only the last `--data`, and silently ignore the others.
    if (process.argv.filter((arg) => /^--data(=|$)/.test(arg)).length > 1)
      throw new CommandError('--data must be specified only once: separate the directories with commas');
    const { keep: keptNodeId, 'accept-loss': acceptLoss } = settings;
    if (acceptLoss && keptNodeId === null)
      throw new ConfigError('--accept-loss requires --keep ID, the node whose data to keep');
    const sources: Source[] = [];
    for (const directory of settings.data) sources.push(await readDirectoryCopy(directory));
    const plan = planRecovery(sources, { keep: keptNodeId === null ? null : asNodeId(keptNodeId), acceptLoss });
    const carryOver = planCarryOver(sources, plan.chosen);
    process.stdout.write(`${formatReport(sources, plan, carryOver)}\n\n`);
    if (plan.rejectionReason !== null) throw new CommandError(`recovery aborted: ${plan.rejectionReason}`);
    if (carryOver.holdConflict !== null && !acceptLoss && plan.chosen.interruptedRecovery === null)
      throw new CommandError(`recovery aborted: ${carryOver.holdConflict}`);
    if (plan.chosen.interruptedRecovery === null) await assertVotersStopped(plan, settings);
    if (settings.yes) await executeRecovery(plan.chosen, carryOver);
    else
      process.stdout.write(
        `Nothing was changed. To recover the cluster from ${getNodeName(plan.chosen)}'s data, run:\n\n  ${formatCommandLine(settings)} --yes\n`,
      );
  },
});

/** Reads a copy, because opening a corrupt log modifies it. Rejects if the directory is in use. */
function readDirectoryCopy(directory: string): Promise<Source> {
  return withDirectoryCopy(directory, async (dataDir) =>
    readRecoverySource(await openRealPlatform({ dataDir }), directory),
  );
}

const formatPosition = ({ term, index }: LogPosition): string => `${term}/${index}`;
const getNodeName = ({ replica }: RecoverySource): string => (replica === null ? '?' : toNodeId(replica));

function formatReport(
  sources: readonly RecoverySource[],
  { chosen, longest, voters, losses }: RecoveryPlan,
  carryOver: CarryOverPlan,
): string {
  const rows = sources.map((source) => {
    const { state, end, endTimeMs, hasDurableTail, directory } = source;
    // `promised` is the durable tail: the last log position that the node synced and acknowledged.
    const missingData =
      state === null ? 'hard state' : hasDurableTail ? '-' : `up to ${formatPosition(state.promised)}`;
    return [
      getNodeName(source),
      state?.incarnation.slice(0, 8) ?? '?',
      String(state?.term ?? '?'),
      state === null ? '?' : formatPosition(state.promised),
      formatPosition(end),
      new Date(endTimeMs).toISOString(),
      String(state?.commit ?? '?'),
      missingData,
      directory,
    ];
  });
  const header = ['NODE', 'INCARNATION', 'TERM', 'PROMISED', 'LOG END', 'WRITTEN AT', 'COMMIT', 'MISSING', 'DIRECTORY'];
  const providedReplicas = new Set(sources.map(({ replica }) => replica));
  const members = voters.map((voter) => `${toNodeId(voter)}${providedReplicas.has(voter) ? '' : ' (not provided)'}`);
  const lines = [
    `cluster ${chosen.clusterId}; PROMISED is the last log entry that a node acknowledged, and LOG END is the last one on its disk (both as term/index)`,
    '',
    formatTable(header, rows),
    '',
    `voters: ${members.join(', ')}`,
    `longest log: ${getNodeName(longest)}, ${formatPosition(longest.end)}${chosen === longest ? '' : `; kept: ${getNodeName(chosen)}`}`,
    ...describePreservedState(carryOver, carryOver.deletionCount),
    ...[...losses, ...(losses.length === 0 ? [] : [describeUnrecoveredChanges(carryOver)]), ...carryOver.losses].map(
      (loss) => `may be lost: ${loss}`,
    ),
    ...(chosen.interruptedRecovery === null
      ? []
      : [`${getNodeName(chosen)}: an earlier recovery of this directory was interrupted, and will be completed`]),
  ];
  return lines.join('\n');
}

const describeUnrecoveredChanges = ({ archive }: CarryOverPlan): string =>
  archive === null
    ? 'deletions that are not in any provided directory: repeat them after the recovery'
    : 'deletions and legal holds that are not in any provided directory: `quorate archive take-over` restores those recorded in the archive';

/**
 * Probes every voter, even one whose directory was provided, because that directory may be a copy. Any accepted
 * connection counts as a running node, because a paused node accepts connections but does not respond.
 */
async function assertVotersStopped(plan: RecoveryPlan, { cluster }: RecoverSettings): Promise<void> {
  const nodes = [...new Set(plan.voters.map(toNodeId))];
  const addresses = nodes.map((node) => {
    const address = cluster?.get(node) ?? parseHostPort(plan.addresses[node] ?? '');
    if (address == null)
      throw new CommandError(
        `recovery aborted: cannot check that ${node} is stopped, because its address is not in the log; ` +
          `pass --cluster ID=HOST:PORT,... with the addresses that ${nodes.join(', ')} were started with`,
      );
    return { node, address };
  });
  const network = new RealPipeNetwork();
  await Promise.all(
    addresses.map(async ({ node, address }) => {
      const pipe = await network.connect(address, { timeoutMs: connectTimeoutMs }).catch(() => null);
      if (pipe === null) return;
      pipe.close();
      throw new CommandError(
        `recovery aborted: ${node} appears to be running, because ${formatAddress(address)} accepts connections; stop it, and add its data directory (if any) to --data`,
      );
    }),
  );
}

async function executeRecovery(chosenSource: RecoverySource, carryOver: CarryOverPlan): Promise<void> {
  preserveDataOwner(chosenSource.directory, { onForeignOwner: 'reject' });
  const platform = await openRealPlatform({ dataDir: chosenSource.directory });
  const { clusterId, replica, lastRetained } = await recoverDirectory(platform, chosenSource, carryOver);
  const node = toNodeId(replica);
  process.stdout.write(
    `${node} is now the only node of cluster ${clusterId}. It has every log entry up to ${lastRetained.index}. ${formatNextSteps(node, chosenSource.directory)}`,
  );
  if (carryOver.archive !== null) process.stdout.write(takeOverInstructions);
}

/** Instructions for starting and growing a new single-node cluster. */
export const formatNextSteps = (node: string, dataDir: string): string =>
  `The nodes can keep their settings, if --cluster lists all members:

  1. Start ${node} on ${dataDir}, and wait until it is ready.
  2. Start the other nodes with empty data directories.
  3. Run \`quorate cluster add ID\` for each of them.
`;

function formatCommandLine(settings: RecoverSettings): string {
  const { data: directories, keep: keptNodeId, cluster, 'accept-loss': acceptLoss } = settings;
  const members = [...(cluster ?? [])].map(([id, address]) => `${id}=${formatAddress(address)}`).join(',');
  return [
    `quorate recover --data ${quoteForShell(directories.join(','))}`,
    ...(members === '' ? [] : [`--cluster ${quoteForShell(members)}`]),
    ...(keptNodeId === null ? [] : [`--keep ${keptNodeId}`]),
    ...(acceptLoss ? ['--accept-loss'] : []),
  ].join(' ');
}
