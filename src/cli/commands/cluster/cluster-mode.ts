/** `quorate cluster mode`: switches a running cluster between CP and AP mode. */
import { connectionSettings } from '../../../config/command-flags.ts';
import { type Mode, modes } from '../../../raft/types.ts';
import { fetchClusterStatus, type ClusterStatus } from '../../client/cluster-api.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson, ApiRequestError } from '../../client/fetch-json.ts';
import { formatUnreplicated } from './unreplicated.ts';
import { getManualPagePath } from '../../../common/program-files.ts';

const modeDescriptions: Readonly<Record<Mode, string>> = {
  cp: 'an acknowledged export is on the disks of a majority of the nodes, and every lookup finds it',
  ap: 'an acknowledged export is on the disk of the node that took it, and the others get it soon',
};
const pollIntervalMs = 250;
/** Progress is printed only if the switch takes longer than this. */
const progressDelayMs = 1_000;

export const clusterMode = defineCommand({
  command: 'mode <mode>',
  describe: 'Switch what an acknowledged export means: cp (a majority has it) or ap (one node has it)',
  args: { mode: modes.join(' or ') },
  settings: connectionSettings,
  epilogue: `${getManualPagePath('modes')} says what each mode promises, and when to choose it.`,
  run: async ({ url }, argv) => {
    const mode = modes.find((candidate) => candidate === argv['mode']);
    if (mode === undefined)
      throw new CommandError(`${JSON.stringify(argv['mode'])} is not a mode. Use ${modes.join(' or ')}.`);
    const { modeEpoch } = await fetchClusterStatus(url).catch((error: unknown) => {
      throw error instanceof ApiRequestError && error.details.code === 'forbidden'
        ? new CommandError(`${error.message} A switch of the mode needs the roles read and admin.`)
        : error;
    });
    const request = { body: { mode, modeEpoch } };
    const switchResponse = (await fetchJson(url, '/api/v1/cluster/mode', request)) as Pick<ClusterStatus, 'modeEpoch'>;
    const adverb = switchResponse.modeEpoch === modeEpoch ? ' already' : ' now';
    process.stdout.write(`The cluster is in mode ${mode}${adverb}: ${modeDescriptions[mode]}.\n`);
    process.stdout.write(`${formatSwitchOutcome(await waitForModeSwitch(url, switchResponse.modeEpoch), mode)}\n`);
  },
});

/** Returns only the voters, because removed nodes may still be connected but never apply the switch. */
const listVoterStatuses = ({ members }: ClusterStatus): ClusterStatus['members'] =>
  members.filter(({ voter }) => voter);

/**
 * Waits until every connected voter has applied the switch and, for CP, has replicated the spans that it accepted in AP
 * mode.
 */
async function waitForModeSwitch(url: string, targetModeEpoch: number): Promise<ClusterStatus> {
  const startMs = performance.now();
  let lastLine = '';
  for (;;) {
    const status = await fetchClusterStatus(url);
    const pendingVoters = listVoterStatuses(status).filter(
      ({ id, connected, modeEpoch }) =>
        connected && ((modeEpoch ?? 0) < targetModeEpoch || status.unsettled?.includes(id)),
    );
    if (pendingVoters.length === 0 || status.modeEpoch > targetModeEpoch) return status;
    const line = pendingVoters
      .map(({ id, uncopied: backlog }) => formatUnreplicated(id, backlog) ?? `${id} follows`)
      .join('; ');
    if (performance.now() - startMs > progressDelayMs && line !== lastLine)
      process.stdout.write(`${(lastLine = line)}\n`);
    await new Promise((resolve) => {
      setTimeout(resolve, pollIntervalMs);
    });
  }
}

/** Reports the members that are unreachable, or whose `--mode` flag is now outdated. */
function formatSwitchOutcome(status: ClusterStatus, mode: Mode): string {
  const { unsettled: undrainedIds = [] } = status;
  const members = listVoterStatuses(status);
  const disconnectedIds = members.filter(({ connected }) => !connected).map(({ id }) => id);
  const laggingIds = disconnectedIds.filter((id) => mode === 'ap' || undrainedIds.includes(id));
  const outdatedIds = members
    .filter(({ askedMode: configuredMode }) => configuredMode !== null && configuredMode !== mode)
    .map(({ id }) => id);
  return [
    laggingIds.length === 0
      ? 'Every node has followed.'
      : `${laggingIds.join(' and ')} cannot be reached, and will follow once connected again.`,
    ...(outdatedIds.length === 0
      ? []
      : [`--mode of ${outdatedIds.join(' and ')} names the other mode. It has no effect any more: correct it there.`]),
  ].join('\n');
}
