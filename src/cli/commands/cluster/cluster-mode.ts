/** `quorate cluster mode`: switches a running cluster between CP and AP mode. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connectionSettings } from '../../../config/client-flags.ts';
import { type Mode, modes } from '../../../raft/types.ts';
import { fetchClusterStatus, type ClusterStatus } from '../../client/cluster-api.ts';
import { CommandError, formatDocsCommand } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { fetchJson, ApiRequestError } from '../../client/fetch-json.ts';
import { formatUnreplicated } from './unreplicated.ts';

const modeDescriptions: Readonly<Record<Mode, string>> = {
  cp: 'exports are acknowledged once a quorum has stored them, and are visible to every lookup',
  ap: 'exports are acknowledged once the receiving node has stored them, and are replicated asynchronously',
};
const pollIntervalMs = 250;
/** Progress is printed only if the switch takes longer than this. */
const progressDelayMs = 1_000;

export const clusterMode = defineClientCommand({
  command: 'mode <mode>',
  describe: 'Set whether exports are acknowledged after a quorum (cp) or one node (ap) has stored them',
  args: { mode: modes.join(' or ') },
  settings: connectionSettings,
  epilogue: `See ${formatDocsCommand('modes')} for the guarantees of each mode and when to choose it.`,
  run: async ({ url }, argv) => {
    const mode = modes.find((candidate) => candidate === argv['mode']);
    if (mode === undefined)
      throw new CommandError(`mode must be ${modes.join(' or ')}, got ${JSON.stringify(argv['mode'])}`);
    const { modeEpoch } = await fetchClusterStatus(url).catch((error: unknown) => {
      throw error instanceof ApiRequestError && error.details.code === 'forbidden'
        ? new CommandError(`${error.message} (switching modes requires the read and admin roles)`)
        : error;
    });
    const request = { body: { mode, modeEpoch } };
    const switchResponse = (await fetchJson(url, '/api/v1/cluster/mode', request)) as Pick<ClusterStatus, 'modeEpoch'>;
    const adverb = switchResponse.modeEpoch === modeEpoch ? ' already' : ' now';
    process.stdout.write(`The cluster is${adverb} in ${mode} mode: ${modeDescriptions[mode]}.\n`);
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
        connected && ((modeEpoch ?? 0) < targetModeEpoch || status.unsettled.includes(id)),
    );
    if (pendingVoters.length === 0 || status.modeEpoch > targetModeEpoch) return status;
    const line = pendingVoters
      .map(({ id, uncopied: backlog }) => formatUnreplicated(id, backlog) ?? `waiting for ${id}`)
      .join('; ');
    if (performance.now() - startMs > progressDelayMs && line !== lastLine)
      process.stdout.write(`${(lastLine = line)}\n`);
    await sleep(pollIntervalMs);
  }
}

/** Reports the members that are unreachable, or whose `--mode` flag is now outdated. */
function formatSwitchOutcome(status: ClusterStatus, mode: Mode): string {
  const { unsettled: undrainedIds } = status;
  const members = listVoterStatuses(status);
  const disconnectedIds = members.filter(({ connected }) => !connected).map(({ id }) => id);
  const laggingIds = disconnectedIds.filter((id) => mode === 'ap' || undrainedIds.includes(id));
  const outdatedIds = members
    .filter(({ askedMode: configuredMode }) => configuredMode !== null && configuredMode !== mode)
    .map(({ id }) => id);
  return [
    laggingIds.length === 0
      ? 'All nodes have switched.'
      : `${laggingIds.join(' and ')} ${laggingIds.length === 1 ? 'is' : 'are'} unreachable and will switch after reconnecting.`,
    ...(outdatedIds.length === 0
      ? []
      : [
          `The --mode flag on ${outdatedIds.join(' and ')} no longer matches the cluster and is ignored. Update it to ${mode}.`,
        ]),
  ].join('\n');
}
