/**
 * `quorate proof verify`: verifies a proof from `quorate trace prove` against an auditor's checkpoints, without
 * contacting a node.
 */
import { readFile } from 'node:fs/promises';
import { type NumberedCheckpoint, parseCheckpoints } from '../../../archive/proofs/checkpoint.ts';
import { collectIdentities } from '../../../archive/proofs/proof-coverage.ts';
import { countDistinctSpans, decodeProofs, listProvenance, verifyProofs } from '../../../archive/proofs/proof-set.ts';
import type { ProvenPart } from '../../../archive/proofs/trace-proof.ts';
import { toError } from '../../../common/errors.ts';
import { defaultTenant } from '../../../common/tenants.ts';
import { nsPerMs } from '../../../common/units.ts';
import { parseFile } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { formatAttributeValue } from '../../../otlp/format-value.ts';
import { decodeTrace } from '../../../otlp/read-trace.ts';
import { decodeTextFile } from '../../../platform/text-file.ts';
import { bodyKey, isRecordScope } from '../../../otlp/logs/stored-record.ts';
import { encodeResourceSpans } from '../../../otlp/regroup-spans.ts';
import { mergeTraceSync } from '../../../otlp/trace-merge.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { formatZonedTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { sanitizeForTerminal, shouldUseColor, truncateToWidth } from '../../output/terminal-text.ts';
import { renderTrace } from '../trace/trace-tree.ts';
import { formatRowCounts } from '../../../common/row-counts.ts';

const defaultWidth = 120;
const proofCaveats = [
  'It does not prove that the trace is complete: other archive files, other cells or the log may have more spans or log records, which can be left out of a proof.',
  'It does not prove that the spans were accurate or unchanged before the checkpoint, or that the trace is still stored.',
  'It is evidence only if the author of the proof could not have altered the checkpoints.',
];

const proofSettings = defineSettings({
  checkpoint: {
    kind: 'scalar',
    placeholder: 'FILE',
    description: "File containing the auditor's copy of the `quorate checkpoint` output.",
    parse: parseFile,
    requiredHint: 'FILE, the checkpoints kept by the auditor',
  },
});

export const proofVerify = defineCommand({
  command: 'verify <proof>',
  describe: 'Verify that the spans in a proof are unchanged since an audit checkpoint',
  args: { proof: 'Proof file from `quorate trace prove`' },
  settings: proofSettings,
  examples: { '$0 proof verify trace.proof --checkpoint auditor.txt': '' },
  run: async ({ checkpoint: checkpointPath }, argv) => {
    const proofPath = String(argv['proof']);
    const proofs = await readAndDecode(proofPath, decodeProofs);
    const checkpoints = await readAndDecode(checkpointPath, parseCheckpoints);
    let parts: readonly ProvenPart[];
    try {
      parts = verifyProofs(proofs, checkpoints);
    } catch (error) {
      throw new CommandError(`failed to verify ${proofPath}: ${toError(error).message}`);
    }
    const provenParts = parts.flatMap(({ checkpoint, ...part }) =>
      checkpoint === null ? [] : [{ ...part, checkpoint }],
    );
    if (provenParts.length === 0)
      throw new CommandError(
        `no checkpoint in ${checkpointPath} covers this trace: the checkpoint must have been taken on the same cluster, after the trace was archived and before the proof was created; to use a newer checkpoint, run \`quorate trace prove\` again`,
      );
    // A cluster epoch identifies a cluster. It is not a counter.
    const hasSeveralClusters = new Set(checkpoints.map(({ epoch }) => epoch)).size > 1;
    const lines = provenParts.map(({ checkpoint: { line, timeMs }, epoch, scopes, firstMs, lastMs }) => {
      return `${formatRowCounts(selectSpanScopes(scopes).flatMap(({ spans }) => spans).length, countLogRecords(scopes))}${hasSeveralClusters ? ` in cluster ${epoch}` : ''}, stored from ${formatZonedTime(firstMs)} to ${formatZonedTime(lastMs)}: unchanged since the checkpoint of ${formatZonedTime(timeMs)} (line ${line})`;
    });
    const provenScopes = provenParts.flatMap(({ scopes }) => scopes);
    const merge = (scopes: Scopes): Uint8Array =>
      mergeTraceSync(encodeScopes(scopes), proofs[0]?.traceId ?? new Uint8Array(0));
    const [spans, records] = [merge(selectSpanScopes(provenScopes)), merge(selectRecordScopes(provenScopes))];
    const width = process.stdout.columns ?? defaultWidth;
    const sections = [
      [...lines, ...describeProvenance(provenParts)].join('\n'),
      ...(spans.length === 0 ? [] : [renderTrace(spans, { width, color: shouldUseColor(process.stdout) })]),
      ...(records.length === 0 ? [] : [renderLogRecords(records, width)]),
      describeGuarantee(provenParts, checkpoints),
    ];
    await printAll([`${sections.join('\n\n')}\n`]);
    if (provenParts.length === parts.length) return;
    process.stderr.write(
      `The proof contains additional spans or log records that no checkpoint in ${checkpointPath} covers.\n`,
    );
    process.exitCode = 1;
  },
});

type Scopes = ProvenPart['scopes'];

const selectSpanScopes = (scopes: Scopes): Scopes =>
  scopes.filter(({ scope }) => !isRecordScope({ scopeBytes: scope }));
const selectRecordScopes = (scopes: Scopes): Scopes =>
  scopes.filter(({ scope }) => isRecordScope({ scopeBytes: scope }));
const encodeScopes = (scopes: Scopes): Uint8Array[] =>
  scopes.map(({ resource, scope, spans }) =>
    encodeResourceSpans({ resourceBytes: resource, scopeBytes: scope }, spans),
  );
const countLogRecords = (scopes: Scopes): number => collectIdentities(encodeScopes(scopes)).recordHashes.size;

/** Returns no lines if the node recorded neither a tenant nor a writer. */
function describeProvenance(parts: readonly ProvenPart[]): string[] {
  const provenance = listProvenance(parts);
  const { tenant = defaultTenant } = provenance[0] ?? {};
  if (tenant === defaultTenant && provenance.every(({ writer }) => writer === null)) return [];
  const writers = new Set(provenance.map(({ writer }) => (writer === null ? 'not recorded' : JSON.stringify(writer))));
  return [
    `Tenant: ${tenant}`,
    `${writers.size === 1 ? 'Writer' : 'Writers'}: ${[...writers].toSorted().join(', ')}`,
  ].map((line) => sanitizeForTerminal(line));
}

/** Lists stored log records in order of time, one per line. */
function renderLogRecords(records: Uint8Array, width: number): string {
  const lines = decodeTrace(records)
    .toSorted((a, b) => Number(a.startTimeUnixNano - b.startTimeUnixNano))
    .map(({ startTimeUnixNano, resource, events: [event] }) => {
      const body = formatAttributeValue(event?.attributes.findLast(([key]) => key === bodyKey)?.[1] ?? null);
      const fields = [formatZonedTime(Number(startTimeUnixNano / nsPerMs)), resource.serviceName, event?.name, body];
      return truncateToWidth(sanitizeForTerminal(fields.join('  ').trimEnd()), width);
    });
  return ['Log records:', ...lines].join('\n');
}

function describeGuarantee(provenParts: readonly ProvenPart[], checkpoints: readonly NumberedCheckpoint[]): string {
  const distinctSpanCount = countDistinctSpans(provenParts);
  const provenScopes = provenParts.flatMap(({ scopes }) => scopes);
  const listedSpanCount = selectSpanScopes(provenScopes).flatMap(({ spans }) => spans).length;
  const recordCount = countLogRecords(provenScopes);
  const unprovenClusters = new Set(checkpoints.map(({ epoch }) => epoch)).difference(
    new Set(provenParts.flatMap(({ epoch, checkpointEpochs }) => [epoch, ...checkpointEpochs])),
  );
  return [
    `This proves that the archive held exactly these bytes for ${formatRowCounts(distinctSpanCount, recordCount)} of this trace when the checkpoints above were made, and that no ${recordCount === 0 ? 'span' : 'span or log record'} was left out of the files above.`,
    ...(listedSpanCount > distinctSpanCount
      ? ['A span that was stored in several files is counted and shown once.']
      : []),
    ...proofCaveats,
    ...(unprovenClusters.size > 0
      ? [`Nothing is proven about these clusters, which also have checkpoints: ${[...unprovenClusters].join(', ')}.`]
      : []),
  ].join('\n');
}

async function readAndDecode<Value>(path: string, decode: (text: string) => Value): Promise<Value> {
  const bytes = await readFile(path).catch((error: unknown) => {
    throw new CommandError(`failed to read ${path}: ${toError(error).message}`);
  });
  try {
    return decode(decodeTextFile(bytes));
  } catch (error) {
    throw new CommandError(`invalid file ${path}: ${toError(error).message}`);
  }
}
