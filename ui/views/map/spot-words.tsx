/** Calls between two services in words: the same that the map shows as a line. */
import type { MapEdge } from '../../../src/common/http-answers.ts';
import { withinNs } from '../../../src/common/duration-quantile.ts';
import { formatDuration } from '../../format.ts';
import { perSecondText, shareText } from '../services/rates.ts';

export const nameText = (name: string): string => name || 'a service without a name';

export const NodeName = ({ name }: { readonly name: string }) => (
  <b>
    <bdi>{nameText(name)}</bdi>
  </b>
);

export const aboutText = ({ about }: MapEdge): string => (about === true ? 'about ' : '');

export function edgeFacts(edge: MapEdge, seconds: number): string {
  const { calls, errors, fineDurations } = edge;
  const p50 = withinNs(fineDurations, 0.5);
  const failures = errors === 0 ? 'none failed' : `${shareText(errors, calls)} failed`;
  return `${aboutText(edge)}${perSecondText(calls / seconds)}/s, ${failures}${p50 === null ? '' : `, half took up to ${formatDuration(p50)}`}.`;
}

export function EdgeWords({ edge, seconds }: { readonly edge: MapEdge; readonly seconds: number }) {
  return (
    <>
      <NodeName name={edge.from} /> calls <NodeName name={edge.to} />: {edgeFacts(edge, seconds)}
    </>
  );
}
