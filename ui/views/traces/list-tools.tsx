/** Menus for the trace list: columns, saved searches and downloads. */
import { useState } from 'preact/hooks';
import { replaceParameters, navigate, formatUrl } from '../../router.ts';
import { getJson } from '../../api.ts';
import { removeSearch, saveNamedSearch, savedSearches } from '../../search-box/saved-searches.ts';
import { formatCount } from '../../format.ts';
import { closeMenu, Menu } from '../../shared/menu.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { updateSettings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { maxDownloadRows, downloadList } from './list-download.ts';
import { parseColumns, type SearchCriteria } from './search.ts';

/** The built-in fields that can be shown as columns. */
const builtInFields = ['version', 'to'];
const maxColumns = 8;

export function ListTools({ criteria }: { readonly criteria: SearchCriteria }) {
  return (
    <>
      <ColumnsMenu columns={parseColumns(criteria)} />
      <SavedSearchesMenu q={criteria.q} />
      {criteria.q === '' ? null : (
        <button
          title="All of these traces on one page, the oldest first: a conversation, or what happened to an order"
          onClick={() => navigate(buildStoryLink(criteria))}
        >
          as a story
        </button>
      )}
      <Menu label="download">
        {(['csv', 'json'] as const).map((format) => (
          <button
            key={format}
            onClick={({ currentTarget }) => {
              closeMenu(currentTarget);
              downloadList(criteria, format).catch((error: unknown) => showToast(String(error)));
            }}
          >
            as {format.toUpperCase()}
          </button>
        ))}
        <span class="quiet">
          Up to {formatCount(maxDownloadRows)} {criteria.isSpanList === true ? 'spans' : 'traces'}.
        </span>
      </Menu>
    </>
  );
}

/** Omits null bounds, so that the story view applies its own default. */
export const buildStoryLink = ({ q, from, to }: Pick<SearchCriteria, 'q' | 'from' | 'to'>): string =>
  formatUrl({
    path: '/ui/story',
    parameters: { q, ...(from === null ? {} : { from }), ...(to === null ? {} : { to }) },
  });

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
  const { value } = useRequest(String(hasFocusedInput), async (signal) =>
    hasFocusedInput ? getJson<{ attributes: readonly { name: string }[] }>('/api/v1/attributes', {}, signal) : null,
  );
  const setColumns = (names: readonly string[]): void => {
    updateSettings({ columns: [...new Set(names)].slice(-maxColumns).join(',') });
    // The user's choice overrides any columns from the link.
    replaceParameters({ columns: null });
  };
  return (
    <Menu label="columns">
      <form
        onSubmit={(event) =>
          setColumns([...columns, ...consumeFormInput(event).split(/[\s,]+/)].filter((name) => name !== ''))
        }
      >
        <label>
          attribute{' '}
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
          {[...builtInFields, ...(value?.attributes.map(({ name }) => name) ?? [])].map((name) => (
            <option key={name}>{name}</option>
          ))}
        </datalist>
        <button>show it in each row</button>
      </form>
      {columns.map((name) => (
        <button key={name} onClick={() => setColumns(columns.filter((column) => column !== name))}>
          hide <bdi>{name}</bdi>
        </button>
      ))}
    </Menu>
  );
}

function SavedSearchesMenu({ q }: { readonly q: string }) {
  return (
    <Menu label="searches">
      {q === '' ? (
        <span class="quiet">Search for something, and give it a name here.</span>
      ) : (
        <form onSubmit={(event) => saveNamedSearch(q, consumeFormInput(event))}>
          <label>
            name <input type="text" required maxLength={60} autocomplete="off" />
          </label>
          <button>keep this search</button>
        </form>
      )}
      {savedSearches.value.map((saved) => (
        <div key={saved.q} class="kept">
          <button
            class="bare"
            title={saved.q}
            onClick={({ currentTarget }) => {
              closeMenu(currentTarget);
              navigate(formatUrl({ path: '/ui/', parameters: { q: saved.q } }));
            }}
          >
            {saved.name ?? <code>{saved.q}</code>}
          </button>
          <button aria-label={`Forget ${saved.name ?? saved.q}`} onClick={() => removeSearch(saved.q)}>
            ✕
          </button>
        </div>
      ))}
    </Menu>
  );
}
