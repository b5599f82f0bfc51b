/** What stands out on the map, in words. */
import type { MapEdge } from '../../../src/common/http-answers.ts';
import { formatUrl } from '../../router.ts';
import { pluralize } from '../../format.ts';
import { getPeriodParameters } from '../../shared/period.ts';
import { worstOf } from './alarm.ts';
import { failedText } from '../services/rates.ts';
import type { ServiceMap } from './service-map.ts';
import { NodeName } from './spot-words.tsx';
import type { Surroundings } from './surroundings.ts';

export function MapSentence(props: {
  readonly map: ServiceMap;
  readonly shown: Surroundings;
  readonly words: string;
  readonly tracesOver: (edge: MapEdge) => string;
}) {
  const { map, shown, words, tracesOver } = props;
  if (map.nodes.length === 0)
    return (
      <>
        No service sent spans {words}. Choose a longer time, or{' '}
        <a class="plain" href="/ui/send">
          see how to send some
        </a>
        .
      </>
    );
  if (shown.nodes.length === 0)
    return (
      <>
        <NodeName name={shown.at ?? ''} /> sent no spans {words}. Choose a longer time, or{' '}
        <a class="plain" href={formatUrl({ path: '/ui/map', parameters: { ...getPeriodParameters(), as: 'table' } })}>
          see all calls
        </a>
        .
      </>
    );
  const services = map.nodes.filter(({ kind }) => kind === 'service').length;
  const callers = map.edges.filter(({ to }) => to === shown.at).length;
  const called = map.edges.filter(({ from }) => from === shown.at).length;
  const worst = worstOf(shown.edges);
  return (
    <>
      {shown.at === null ? (
        `${pluralize(services, 'service')} ${words}.`
      ) : (
        <>
          <NodeName name={shown.at} /> had {pluralize(callers, 'caller')} and called{' '}
          {called === 0 ? 'none of the others' : pluralize(called, 'other')} {words}.
        </>
      )}{' '}
      {worst === null ? (
        'No call failed.'
      ) : (
        <>
          Calls from <NodeName name={worst.from} /> to <NodeName name={worst.to} /> fail most:{' '}
          <a class="plain" href={tracesOver(worst)}>
            {failedText(worst.errors, worst.calls)}
          </a>
          .
        </>
      )}
    </>
  );
}
