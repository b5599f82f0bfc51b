/** Menus for the trace list: columns, saved searches and downloads. */
import { useState } from 'preact/hooks';
import { replaceParameters, navigate, formatUrl, withParameters } from '../../router.ts';
import { fetchAttributeKeys } from '../../api.ts';
import { removeSearch, saveNamedSearch, savedSearches } from '../../search-box/saved-searches.ts';
import { formatCount } from '../../format.ts';
import { Menu, MenuItem } from '../../shared/menu.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { updateSettings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { CreateRuleButton } from '../alerts/create-rule-button.tsx';
import { maxDownloadRows, downloadList } from './list-download.ts';
import { parseColumns, type SearchCriteria } from './search.ts';
import { teamSearches } from '../../team-settings.ts';

/** The built-in fields that can be shown as columns. */
const builtInFields = ['version', 'to'];
const maxColumns = 8;

export function ListTools({ criteria }: { readonly criteria: SearchCriteria }) {
  return (
    <>
      {criteria.q === '' ? null : (
        <a class="button" href={buildStoryLink(criteria)} title="Show all matching traces on one page, oldest first">
          View as story
        </a>
      )}
      {criteria.q === '' ? null : <CreateRuleButton search={criteria} />}
      <ColumnsMenu columns={parseColumns(criteria)} />
      <SavedSearchesMenu q={criteria.q} />
      <Menu label="Download">
        {(['csv', 'json'] as const).map((format) => (
          <MenuItem
            key={format}
            onSelect={() => void downloadList(criteria, format).catch((error: unknown) => showToast(String(error)))}
          >
            Download as {format.toUpperCase()}
          </MenuItem>
        ))}
        <p class="quiet">
          Up to {formatCount(maxDownloadRows)} {criteria.isSpanList === true ? 'spans' : 'traces'}
        </p>
      </Menu>
    </>
  );
}

/** Omits null bounds, so that the story view applies its own default. */
export function buildStoryLink(criteria: Pick<SearchCriteria, 'q'> & Partial<SearchCriteria>): string {
  const { q, from = null, to = null, over = null, upTo = null } = criteria;
  const archive = criteria.includesArchive === true ? 'true' : null;
  return formatUrl(withParameters({ path: '/ui/story', parameters: { q } }, { from, to, over, upTo, archive }));
}

/** Returns the value of the form's only input, and resets the form. */
function consumeFormInput(event: Event): string {
  event.preventDefault();
  const form = event.currentTarget as HTMLFormElement;
  const text = form.querySelector('input')?.value.trim() ?? '';
  form.reset();
  return text;
}

function ColumnsMenu({ columns }: { readonly columns: readonly string[] }) {
  const [hasFocusedInput, setHasFocusedInput] = useState(false);
  const { value: storedKeys } = useRequest(hasFocusedInput ? 'keys' : null, fetchAttributeKeys);
  const setColumns = (names: readonly string[]): void => {
    updateSettings({ columns: [...new Set(names)].slice(-maxColumns).join(',') });
    // The user's choice overrides any columns from the link.
    replaceParameters({ columns: null });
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

const openSearch = (q: string): void => navigate(formatUrl({ path: '/ui/', parameters: { q } }));

function SavedSearchesMenu({ q }: { readonly q: string }) {
  return (
    <Menu label="Saved">
      {q === '' ? (
        <p class="quiet">Run a search to save it here.</p>
      ) : (
        <form onSubmit={(event) => saveNamedSearch(q, consumeFormInput(event))}>
          <label>
            Name <input type="text" required maxLength={60} autocomplete="off" />
          </label>
          <button class="primary">Save search</button>
        </form>
      )}
      {teamSearches.value.map((shared, index) => (
        <div key={index} class="saved-search">
          <MenuItem onSelect={() => openSearch(shared.q)}>
            <span class="truncate" title={shared.q}>
              {shared.name}
            </span>
          </MenuItem>
          <span class="badge">Team</span>
        </div>
      ))}
      {savedSearches.value.map((saved) => (
        <div key={saved.q} class="saved-search">
          <MenuItem onSelect={() => openSearch(saved.q)}>
            <span class="truncate" title={saved.q}>
              {saved.name ?? <code>{saved.q}</code>}
            </span>
          </MenuItem>
          <button
            class="ghost icon"
            aria-label={`Remove ${saved.name ?? saved.q}`}
            onClick={() => removeSearch(saved.q)}
          >
            ✕
          </button>
        </div>
      ))}
    </Menu>
  );
}
