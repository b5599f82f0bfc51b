/**
 * `quorate verify`: checks that the data of a stopped node is intact, or that the nodes of a running cluster have
 * identical data and an intact archive. It exits with code 1 if there are findings.
 */
import { tenantSettings, connectionSettings, jsonSetting } from '../../../config/client-flags.ts';
import { createBooleanSetting } from '../../../config/flag-values.ts';
import { credentialSettings } from '../../../config/node-credentials.ts';
import { nodeSettings } from '../../../config/node-flags.ts';
import { packStoreName } from '../../../store/packs/pack-store.ts';
import { fork } from 'node:child_process';
import { pluralize } from '../../../common/format.ts';
import { ConfigError, defineSettings } from '../../../config/settings.ts';
import { verifyWorkerUrl } from '../../../common/program-files.ts';
import { DiskError } from '../../../platform/disk-error.ts';
import { withDirectoryCopy } from '../../../platform/real/directory-copy.ts';
import { noFastApiCallsFlag } from '../../../platform/real/fast-api-calls.ts';
import { checkLevelFiles, measureLevelStore } from '../../../platform/real/level-files.ts';
import { localStoreNames } from '../../../replication/ap/local-log.ts';
import type { Finding } from '../../../store/finding.ts';
import type { VerifiedDirectory } from '../../../recovery/verify-directory.ts';
import { connectToCluster } from '../../client/client-command.ts';
import { fetchResponse, reportSkippedCells } from '../../client/fetch-json.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { formatTable } from '../../output/table.ts';
import { renderArchiveVerdict, verifyArchive } from './verify-archive.ts';
import { compareCluster, renderClusterVerdict } from './verify-cluster.ts';
import type { WorkerMessage } from './verify-worker.ts';

export const verifySettings = defineSettings({
  data: {
    ...nodeSettings.data,
    description: 'Data directory of a stopped node.',
    default: '<none>',
  },
  url: {
    ...connectionSettings.url,
    description: 'URLs of one or more nodes of a running cluster. Compares the data on all of its nodes.',
    default: '<none>',
  },
  ...credentialSettings,
  ...tenantSettings,
  json: jsonSetting,
  'skip-archive': createBooleanSetting(
    'With --url, skips the archive and only compares the nodes. By default, every archive file is downloaded and verified.',
  ),
});

export const verifyCommand = defineCommand({
  command: 'verify',
  describe: "Verify a stopped node's data directory, or a running cluster and its archive",
  settings: verifySettings,
  examples: {
    '$0 verify --data ./data/n1': "Check a stopped node's files",
    '$0 verify --url http://10.0.0.1:4318': 'Compare the nodes of a running cluster and check its archive',
  },
  run: async ({ data: dataDir, url, json, 'skip-archive': shouldSkipArchive }, argv) => {
    if (argv['data'] !== undefined && argv['url'] !== undefined)
      throw new ConfigError(
        '--data and --url cannot be combined: use --data to check a data directory, or --url to compare running nodes',
      );
    // A flag overrides the environment, even when one sets `--data` and the other `--url`.
    if (url !== null && argv['data'] === undefined && (dataDir === null || argv['url'] !== undefined))
      await verifyCluster(await connectToCluster(url), json, shouldSkipArchive);
    else if (dataDir !== null) await verifyData(dataDir, json);
    else
      throw new ConfigError(
        '--data or --url is required: use --data DIR to check a stopped node, or --url URL to compare running nodes',
      );
  },
});

async function verifyCluster(url: string, json: boolean, shouldSkipArchive: boolean): Promise<void> {
  const skippedCells = reportSkippedCells((await fetchResponse(url, '/api/v1/cluster')).headers);
  const verdict = { ...(await compareCluster(url)), ...(skippedCells.length > 0 && { skippedCells }) };
  // Print this now, because verifying the archive can take hours.
  if (!json) process.stdout.write(`${renderClusterVerdict(verdict)}\n`);
  const archive = shouldSkipArchive ? null : await verifyArchive(url);
  const isSound = verdict.sound && archive?.sound !== false && skippedCells.length === 0;
  if (json) process.stdout.write(`${JSON.stringify({ ...verdict, sound: isSound, ...(archive && { archive }) })}\n`);
  else if (archive !== null) process.stdout.write(`\n${renderArchiveVerdict(archive)}\n`);
  if (!isSound) process.exitCode = 1;
}

async function verifyData(dataDir: string, json: boolean): Promise<void> {
  const bar = new ProgressBar();
  const { findings, verified: summary } = await withDirectoryCopy(dataDir, async (copyDir) => {
    const fileFindings = await checkFiles(copyDir, bar);
    const contents = await checkContents(copyDir, bar);
    const contentFindings = contents.findings.map(({ what, ...otherFields }) => ({
      ...otherFields,
      what: what.replaceAll(copyDir, dataDir),
    }));
    return { findings: [...fileFindings, ...contentFindings], verified: contents.verified };
  })
    .catch((error: unknown) => {
      if (!(error instanceof DiskError) || error.code !== 'locked') throw error;
      throw new CommandError(
        `${dataDir} is in use by a running node: stop it first, or compare running nodes with \`quorate verify --url http://HOST:4318\``,
      );
    })
    .finally(() => bar.clear());
  if (json)
    process.stdout.write(`${JSON.stringify({ sound: findings.length === 0, data: dataDir, ...summary, findings })}\n`);
  else process.stdout.write(`${formatReport(dataDir, findings, summary)}\n`);
  if (findings.length > 0) process.exitCode = 1;
}

/** Verifies all checksums in the LevelDB files before LevelDB opens them. */
async function checkFiles(copyDir: string, bar: ProgressBar): Promise<Finding[]> {
  const findings: Finding[] = [];
  for (const storeName of ['log', packStoreName, 'index', localStoreNames.log]) {
    const totalBytes = await measureLevelStore(`${copyDir}/${storeName}`);
    let checkedBytes = 0;
    const onRead = (bytes: number): void => bar.show(`${storeName} files`, (checkedBytes += bytes), totalBytes);
    const faults = await checkLevelFiles(`${copyDir}/${storeName}`, { read: onRead });
    findings.push(...faults.map(({ file, what }): Finding => ({ part: 'files', where: `${storeName}/${file}`, what })));
  }
  return findings;
}

/** Reads the data in a child process, because some corruption crashes LevelDB. */
async function checkContents(
  copyDir: string,
  bar: ProgressBar,
): Promise<{ findings: Finding[]; verified: VerifiedDirectory | null }> {
  const findings: Finding[] = [];
  let summary: VerifiedDirectory | null = null;
  let failure: string | null = null;
  const child = fork(verifyWorkerUrl, [copyDir], {
    execArgv: [...process.execArgv, noFastApiCallsFlag],
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
  });
  let stderr = '';
  child.stderr?.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  child.on('message', (message: WorkerMessage) => {
    if (message.kind === 'finding') findings.push(message.finding);
    else if (message.kind === 'progress') bar.show('entries', message.index, message.last);
    else if (message.kind === 'failed') failure = message.error;
    else ({ verified: summary } = message);
  });
  const exitStatus = await new Promise<string>((resolve) => {
    child.once('close', (code, signal) => resolve(signal ?? `exit code ${code}`));
  });
  if (failure !== null) throw new Error(failure);
  if (summary === null) {
    const assertion = /Assertion.*failed/.exec(stderr)?.[0] ?? stderr.trim().split('\n').at(-1) ?? '';
    const description = `LevelDB crashed while reading it (${exitStatus}: ${assertion}), so the remaining data was not checked`;
    findings.push({ part: 'files', where: 'a corrupt table', what: description });
  }
  return { findings, verified: summary };
}

function formatDeletionStatus(summary: VerifiedDirectory): string {
  const { deletedTraces, uncleanBlocks: unpurgedBlockCount, lacksDeletions } = summary;
  if (lacksDeletions)
    return '\nThe list of deleted traces is incomplete, so blocks may still contain deleted traces. The node will fetch the list from its peers when it starts.';
  if (deletedTraces === 0) return '';
  const traces = pluralize(deletedTraces, 'deleted trace');
  return unpurgedBlockCount === 0
    ? `\nNo block contains spans of the ${traces}.`
    : `\nSpans of the ${traces} remain in ${pluralize(unpurgedBlockCount, 'block')}. The node will purge them when it starts.`;
}

const repairHint =
  'Nothing was changed. Start this node while its peers are running: it will repair the corruption from their data, or log the steps to take. If the index does not match the blocks, first run `quorate reindex --data DIR`.';

function formatReport(dataDir: string, findings: readonly Finding[], summary: VerifiedDirectory | null): string {
  const checkedSummary =
    summary === null
      ? `${dataDir}: partially checked`
      : summary.entries === 0
        ? `${dataDir}: no entries`
        : `${dataDir}: entries ${summary.firstIndex} to ${summary.lastIndex}, ${pluralize(summary.blocks, 'block')}, ` +
          `${summary.bytes} bytes; index up to ${summary.indexedTo}`;
  const localBlockCount = summary?.ownBlocks ?? 0;
  const unreplicatedNote =
    localBlockCount === 0
      ? ''
      : `\n${pluralize(localBlockCount, 'block')} may exist only on this disk. Replication resumes when the node starts.`;
  const deletionNote = summary === null ? '' : formatDeletionStatus(summary);
  if (findings.length === 0) return `${checkedSummary}: intact.${unreplicatedNote}${deletionNote}`;
  const rows = findings.map(({ part, where, what }) => [part, where, what]);
  const findingCountText = pluralize(findings.length, 'finding');
  return `${checkedSummary}: ${findingCountText}.${unreplicatedNote}\n\n${formatTable(['PART', 'LOCATION', 'PROBLEM'], rows)}\n\n${repairHint}`;
}
