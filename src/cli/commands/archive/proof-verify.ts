/**
 * `quorate proof verify`: verifies a proof from `quorate trace prove` against an auditor's checkpoints, without
 * contacting a node.
 */
import { readFile } from 'node:fs/promises';
import { pluralize } from '../../../common/format.ts';
import { type NumberedCheckpoint, parseCheckpoints } from '../../../archive/proofs/checkpoint.ts';
import { countDistinctSpans, decodeProofs, verifyProofs } from '../../../archive/proofs/proof-set.ts';
import type { ProvenPart } from '../../../archive/proofs/trace-proof.ts';
import { proofSettings } from '../../../config/command-flags.ts';
import { toError } from '../../../common/errors.ts';
import { decodeTextFile } from '../../../platform/text-file.ts';
import { encodeResourceSpans } from '../../../otlp/regroup-spans.ts';
import { mergeTraceSync } from '../../../otlp/trace-merge.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { formatZonedTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { shouldUseColor } from '../../output/terminal-text.ts';
import { renderTrace } from '../trace/trace-tree.ts';

const defaultWidth = 120;
const proofCaveats = [
  'It does not prove that the trace is complete: other archive files, other cells or the log may have more spans, which can be left out of a proof.',
  'It does not prove that the spans were accurate or unchanged before the checkpoint, or that the trace is still stored.',
  'It is evidence only if the author of the proof could not have altered the checkpoints.',
];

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
        `no checkpoint in ${checkpointPath} covers this trace: it must come from the same cluster, after the trace was archived and before the proof was created; to use a newer checkpoint, run \`quorate trace prove\` again`,
      );
    const hasSeveralClusters = new Set(checkpoints.map(({ epoch }) => epoch)).size > 1;
    const lines = provenParts.map(({ checkpoint: { line, timeMs }, epoch, scopes, firstMs, lastMs }) => {
      const spans = scopes.reduce((sum, { spans: scopeSpans }) => sum + scopeSpans.length, 0);
      return `${pluralize(spans, 'span')}${hasSeveralClusters ? ` in cluster ${epoch}` : ''}, stored from ${formatZonedTime(firstMs)} to ${formatZonedTime(lastMs)}: unchanged since the checkpoint of ${formatZonedTime(timeMs)} (line ${line})`;
    });
    const trace = provenParts.flatMap(({ scopes }) =>
      scopes.map(({ resource, scope, spans }) =>
        encodeResourceSpans({ resourceBytes: resource, scopeBytes: scope }, spans),
      ),
    );
    const width = process.stdout.columns ?? defaultWidth;
    const tree = renderTrace(mergeTraceSync(trace, proofs[0]?.traceId ?? new Uint8Array(0)), {
      width,
      color: shouldUseColor(process.stdout),
    });
    await printAll([`${lines.join('\n')}\n\n${tree}\n\n${describeGuarantee(provenParts, checkpoints)}\n`]);
    if (provenParts.length === parts.length) return;
    process.stderr.write(`The proof contains additional spans that no checkpoint in ${checkpointPath} covers.\n`);
    process.exitCode = 1;
  },
});

function describeGuarantee(provenParts: readonly ProvenPart[], checkpoints: readonly NumberedCheckpoint[]): string {
  const distinctSpanCount = countDistinctSpans(provenParts);
  const listedSpanCount = provenParts.flatMap(({ scopes }) => scopes.flatMap(({ spans }) => spans)).length;
  const unprovenClusters = new Set(checkpoints.map(({ epoch }) => epoch)).difference(
    new Set(provenParts.flatMap(({ epoch, checkpointEpochs }) => [epoch, ...checkpointEpochs])),
  );
  return [
    `This proves that the archive held exactly these bytes for ${pluralize(distinctSpanCount, 'span')} of this trace when the checkpoints above were made, and that no span was left out of the files above.`,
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
  const text = await readFile(path).then(decodeTextFile, (error: unknown) => {
    throw new CommandError(`failed to read ${path}: ${toError(error).message}`);
  });
  try {
    return decode(text);
  } catch (error) {
    throw new CommandError(`invalid file ${path}: ${toError(error).message}`);
  }
}
