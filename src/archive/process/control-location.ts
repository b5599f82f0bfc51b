/** Runs the operations of location-control.ts in the writing process. */
import type { LocationRequest, LocationSurvey, OwnerClaim } from '../location-control.ts';
import { inspectFile, renameFile } from './adopt-file.ts';
import { fencePlace, guardPlace, listNames, markerOf } from './object-store/open-place.ts';
import type { ArchivePlace } from './object-store/place.ts';
import { publishState, readPublishedState } from './published-state.ts';

/** `place` is not guarded: a take-over has to write the marker before this cluster owns the location. */
export function controlLocation(
  place: ArchivePlace,
  claim: OwnerClaim | null,
  request: LocationRequest,
): Promise<unknown> {
  if (request.operation === 'survey') return surveyLocation(place, request.epoch);
  if (request.operation === 'fence') return fencePlace(place, request);
  if (request.operation === 'inspect') return inspectFile(place, request.name);
  if (request.operation === 'rename') return renameFile(guardPlace(place, claim), request.from, request.to);
  return publishState(guardPlace(place, claim), request.epoch, request.state);
}

async function surveyLocation(place: ArchivePlace, epoch: string): Promise<LocationSurvey> {
  const owner = await markerOf(place);
  // A filter is written before its Parquet file, so list it afterward.
  const names = await listNames(place, 'spans/');
  const filters = new Set(await listNames(place, 'filters/'));
  return {
    owner,
    names: names.filter((name) => filters.has(name)),
    namesWithoutFilter: names.filter((name) => !filters.has(name)),
    ...(await readPublishedState(place, epoch)),
  };
}
