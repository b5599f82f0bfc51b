/** The menu of saved charts: the user's own, which are in local storage, and those of the team. */
import type { TeamChart } from '../../../src/common/api-types.ts';
import { currentLocation, formatUrl, navigate, withParameters } from '../../router.ts';
import { Menu } from '../../shared/menu.tsx';
import { consumeFormInput, SavedItem } from '../../shared/saved-item.tsx';
import { createStorageSlot } from '../../storage.ts';
import { teamSettings } from '../../team-settings.ts';

const chartSlot = createStorageSlot<unknown>('charts', 'user');

function loadCharts(): readonly TeamChart[] {
  const stored = chartSlot.read();
  const charts = Array.isArray(stored) ? (stored as readonly TeamChart[]) : [];
  return charts.filter((chart) => typeof chart?.name === 'string' && typeof chart.parameters === 'string');
}

/** Removes the chart if `parameters` is null. */
function setChart(name: string, parameters: string | null): void {
  const others = loadCharts().filter((chart) => chart.name !== name);
  chartSlot.write(parameters === null ? others : [{ name, parameters }, ...others]);
}

function saveCurrentChart(name: string): void {
  // Like a saved search, a chart applies to whichever tenant is selected.
  const { parameters } = withParameters(currentLocation.peek(), { tenant: null, consistency: null });
  if (name !== '') setChart(name, formatUrl({ path: '', parameters }).slice(1));
}

const openChart = ({ parameters }: TeamChart): void => navigate(`/ui/explore?${parameters}`);

export function SavedChartsMenu() {
  return (
    <Menu label="Saved">
      <form onSubmit={(event) => saveCurrentChart(consumeFormInput(event))}>
        <label>
          Name <input type="text" required maxLength={60} autocomplete="off" />
        </label>
        <button class="primary">Save chart</button>
      </form>
      {teamSettings.value?.charts?.map((chart, index) => (
        <SavedItem key={index} name={chart.name} onOpen={() => openChart(chart)} />
      ))}
      {loadCharts().map((chart) => (
        <SavedItem
          key={chart.name}
          name={chart.name}
          onOpen={() => openChart(chart)}
          onRemove={() => setChart(chart.name, null)}
        />
      ))}
    </Menu>
  );
}
