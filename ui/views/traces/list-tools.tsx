/** Menus for the trace list: columns, actions and saved searches. */
import { useEffect, useState } from 'preact/hooks';
import {
  currentLocation,
  replaceParameters,
  navigate,
  formatUrl,
  type UiLocation,
  withParameters,
} from '../../router.ts';
import { fetchAttributeKeys } from '../../api.ts';
import {
  buildSearchLink,
  removeSearch,
  type SavedSearch,
  savedSearches,
  saveSearch,
} from '../../search-box/saved-searches.ts';
import { DownloadStatus } from '../../shared/download.tsx';
import { Menu, MenuItem } from '../../shared/menu.tsx';
import { consumeFormInput, SavedItem } from '../../shared/saved-item.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { updateSettings } from '../../settings.ts';
import { triggerAction } from '../../shortcuts.ts';
import { RuleDialog } from '../alerts/create-rule-button.tsx';
import { downloadList } from './list-download.ts';
import { formatListPosition } from './list-position.ts';
import { parseColumns, type SearchCriteria } from './search.ts';
import { SheetDownload } from './sheet-download.tsx';
import { teamSearches } from '../../team-settings.ts';

/** The built-in fields that can be shown as columns. */
const builtInFields = ['version', 'to'];
const maxColumns = 8;

export function ListTools({ criteria }: { readonly criteria: SearchCriteria }) {
  const [isRuleDialogOpen, setIsRuleDialogOpen] = useState(false);
  // The columns of the settings apply to a link that has none. The address bar must then have them, to be shared.
  const lacksColumns = criteria.columns !== '' && !('columns' in currentLocation.value.parameters);
  useEffect(() => void (lacksColumns && replaceParameters({ columns: criteria.columns })));
  return (
    <>
      <ColumnsMenu columns={parseColumns(criteria)} />
      <Menu label="Actions">
        <MenuItem onSelect={() => triggerAction('groupBy')}>Group by</MenuItem>
        {criteria.q === '' ? null : (
          <>
            <a class="menu-item" href={buildStoryLink(criteria)}>
              View as story
            </a>
            <MenuItem onSelect={() => setIsRuleDialogOpen(true)}>Create alert rule</MenuItem>
          </>
        )}
        <hr />
        <MenuItem onSelect={() => void downloadList(criteria, 'csv')}>Download as CSV</MenuItem>
        <MenuItem onSelect={() => void downloadList(criteria, 'json')}>Download as JSON</MenuItem>
        <SheetDownload
          criteria={criteria}
          attributes={parseColumns(criteria).filter((name) => !builtInFields.includes(name))}
        />
        <MenuItem onSelect={() => void downloadList(criteria, 'otlp')}>Download matching spans as OTLP</MenuItem>
      </Menu>
      <DownloadStatus />
      {isRuleDialogOpen ? (
        <RuleDialog source={{ search: criteria }} onClose={() => setIsRuleDialogOpen(false)} />
      ) : null}
    </>
  );
}

/** Omits null bounds, so that the story view applies its own default. */
export function buildStoryLink(criteria: Pick<SearchCriteria, 'q'> & Partial<SearchCriteria>): string {
  const { q, from = null, to = null, over = null, upTo = null, archive = null } = criteria;
  return formatUrl(withParameters({ path: '/ui/story', parameters: { q } }, { from, to, over, upTo, archive }));
}

function ColumnsMenu({ columns }: { readonly columns: readonly string[] }) {
  const [hasFocusedInput, setHasFocusedInput] = useState(false);
  const { value: storedKeys } = useRequest(hasFocusedInput ? 'keys' : null, fetchAttributeKeys);
  const setColumns = (names: readonly string[]): void => {
    const text = [...new Set(names)].slice(-maxColumns).join(',');
    updateSettings({ columns: text });
    replaceParameters({ columns: text || null });
  };
  return (
    <Menu label="Columns">
      <form
        onSubmit={(event) =>
          setColumns([...columns, ...consumeFormInput(event).split(/[\s,]+/)].filter((name) => name !== ''))
        }
      >
        <label>
          Attribute{' '}
          <input
            type="text"
            required
            list="column-names"
            spellcheck={false}
            autocomplete="off"
            onFocus={() => setHasFocusedInput(true)}
          />
        </label>
        <datalist id="column-names">
          {[...builtInFields, ...(storedKeys ?? [])].map((name) => (
            <option key={name}>{name}</option>
          ))}
        </datalist>
        <button class="primary">Add column</button>
      </form>
      {columns.map((name) => (
        <button key={name} class="menu-item" onClick={() => setColumns(columns.filter((column) => column !== name))}>
          <span>
            Remove <bdi>{name}</bdi>
          </span>
        </button>
      ))}
    </Menu>
  );
}

const openSearch = (search: SavedSearch): void => navigate(buildSearchLink(search));

/** Returns the view as a search to save, or null if it is the default one. It applies to whichever tenant is selected. */
function toSavedSearch(location: UiLocation): SavedSearch | null {
  // A position would keep a search without an end from finding newer traces.
  const position = 'to' in location.parameters ? {} : formatListPosition(null);
  const { parameters } = withParameters(location, { tenant: null, consistency: null, ...position });
  const { q = '', ...others } = parameters;
  if (Object.keys(others).some((name) => name !== 'timeZone')) return { q, name: null, parameters: others };
  return q === '' ? null : { q, name: null };
}

export function SavedSearchesMenu() {
  const search = toSavedSearch(currentLocation.value);
  return (
    <Menu label="Saved">
      {search === null ? (
        <p class="quiet">Run a search to save it here.</p>
      ) : (
        <form onSubmit={(event) => saveSearch({ ...search, name: consumeFormInput(event) })}>
          <label>
            Name <input type="text" required maxLength={60} autocomplete="off" />
          </label>
          <button class="primary">Save search</button>
        </form>
      )}
      {teamSearches.value.map((shared, index) => (
        <SavedItem key={index} name={shared.name} title={shared.q} onOpen={() => openSearch(shared)} />
      ))}
      {savedSearches.value.map((saved) => (
        <SavedItem
          key={buildSearchLink(saved)}
          name={saved.name ?? saved.q}
          title={saved.q}
          onOpen={() => openSearch(saved)}
          onRemove={() => removeSearch(saved)}
        >
          {saved.name ?? <code>{saved.q}</code>}
        </SavedItem>
      ))}
    </Menu>
  );
}
