/** The menu of saved charts: the user's own, which are in local storage, and those of the team. */
import { signal } from '@preact/signals';
import type { TeamChart } from '../../../src/common/api-types.ts';
import { proxyPath } from '../../proxy-path.ts';
import { currentLocation, formatUrl, navigate, withParameters } from '../../router.ts';
import { Menu } from '../../shared/menu.tsx';
import { consumeFormInput, SavedItem } from '../../shared/saved-item.tsx';
import { teamSettings } from '../../team-settings.ts';

/** Includes the proxy path, because clusters behind one proxy share the browser's storage. */
const storageKey = `quorate-charts${proxyPath}`;

const savedCharts = signal(loadCharts() ?? []);

/** Returns null if storage is unavailable or unreadable. */
function loadCharts(): readonly TeamChart[] | null {
  try {
    const charts = JSON.parse(localStorage.getItem(storageKey) ?? '[]') as readonly TeamChart[];
    return charts.filter(({ name, parameters }) => typeof name === 'string' && typeof parameters === 'string');
  } catch {
    return null;
  }
}

/** Removes the chart if `parameters` is null. Starts from the stored charts, because another tab may have changed them. */
function setChart(name: string, parameters: string | null): void {
  const others = (loadCharts() ?? savedCharts.peek()).filter((chart) => chart.name !== name);
  savedCharts.value = parameters === null ? others : [{ name, parameters }, ...others];
  try {
    localStorage.setItem(storageKey, JSON.stringify(savedCharts.peek()));
  } catch {
    // Storage is unavailable, so the charts last only until the page is reloaded.
  }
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
      {savedCharts.value.map((chart) => (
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
