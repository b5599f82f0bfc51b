/** The route `/ui/`. It accepts the `range` parameter of the statistics views, which a search holds as bounds. */
import { useLayoutEffect } from 'preact/hooks';
import { currentLocation, type ParameterChanges, replaceParameters, type UiLocation } from '../../router.ts';
import { getPeriod } from '../../shared/period.ts';
import { parseLastCondition } from './search-period.ts';
import { TracesView } from './traces.tsx';

/** Returns the changes that replace `range`, or null if there is none. Any other time range takes precedence. */
export function resolveRangeParameter(location: UiLocation): ParameterChanges | null {
  const { range, q = '', from, to } = location.parameters;
  if (range === undefined) return null;
  const period = getPeriod(location);
  const hasOtherRange = from !== undefined || to !== undefined || parseLastCondition(q) !== null;
  return { range: null, ...(hasOtherRange || period.name === undefined ? {} : period.getParameters()) };
}

export function TracesRoute() {
  const changes = resolveRangeParameter(currentLocation.value);
  useLayoutEffect(() => {
    if (changes !== null) replaceParameters(changes);
  });
  return changes === null ? <TracesView /> : null;
}
