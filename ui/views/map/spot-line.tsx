/** What is chosen on the map, in words, and what Enter does there. */
import type { MapNode } from '../../../src/common/http-answers.ts';
import { counted } from '../../format.ts';
import { alarm } from './alarm.ts';
import type { PlacedEdge } from './layout.ts';
import { EdgeWords, NodeName } from './spot-words.tsx';

interface SpotLineProps {
  readonly node: MapNode | undefined;
  readonly edge: PlacedEdge | undefined;
  /** The service in the middle. */
  readonly at: string | null;
  readonly seconds: number;
  /** To the traces over an edge: those that failed, or all. */
  readonly tracesOver: (edge: PlacedEdge, isFailed?: boolean) => string;
}

export function SpotLine({ node, edge, at, seconds, tracesOver }: SpotLineProps) {
  if (edge !== undefined) {
    const isFailed = alarm(edge) > 0;
    const [first, second] = isFailed ? ['the failed traces', 'all'] : ['the traces', 'those that failed'];
    return (
      <>
        <EdgeWords edge={edge} seconds={seconds} />{' '}
        <a class="plain" href={tracesOver(edge, isFailed)}>
          Show {first}
        </a>{' '}
        <kbd>Enter</kbd>
        {edge.errors === 0 ? null : (
          <>
            {' '}
            or{' '}
            <a class="plain" href={tracesOver(edge, !isFailed)}>
              {second}
            </a>
          </>
        )}
      </>
    );
  }
  if (node === undefined) return null;
  const { name, kind, otherCalls = 0 } = node;
  const enter = name !== at ? 'puts it in the middle' : kind === 'service' ? 'shows its numbers' : null;
  return (
    <span class="hint">
      <NodeName name={name} />: <kbd>←</kbd> <kbd>→</kbd> go to its calls
      {enter === null ? null : (
        <>
          , <kbd>Enter</kbd> {enter}
        </>
      )}
      {otherCalls === 0 ? '' : `. ${counted(otherCalls, 'call')} came from callers that send no spans`}
    </span>
  );
}
