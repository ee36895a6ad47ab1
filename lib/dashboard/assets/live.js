// Fetches the current page again and changes only what differs, so scrolling, focus and typed text stay as they are.
const INTERVAL_MS = 2_000;
const TIMEOUT_MS = 20_000;
const READING_MS_PER_CHARACTER = 60;
const NARROW = '(max-width: 960px)';
const SCROLL_KEY = 'kinetis-queue:scroll';
const LOCAL_TIME_KEY = 'kinetis-queue:local-time';

const main = document.querySelector('main');
const toggle = document.querySelector('#live');
const zone = document.querySelector('#zone');
const confirmation = document.querySelector('.flash');
const loadedAt = performance.now();
let isPaused = false;
let isLocal = withStorage((storage) => storage.getItem(LOCAL_TIME_KEY) === 'true') ?? false;

const keyOf = (node) => `${node.nodeName} ${node.getAttribute?.('data-key') ?? ''}`;

function patch(current, fresh) {
  if (current.isEqualNode(fresh)) return;
  if (current.nodeType !== Node.ELEMENT_NODE) {
    current.nodeValue = fresh.nodeValue;
    return;
  }
  for (const name of current.getAttributeNames())
    if (!fresh.hasAttribute(name) && name !== 'open') current.removeAttribute(name);
  for (const { name, value } of fresh.attributes)
    if (current.getAttribute(name) !== value && name !== 'open') current.setAttribute(name, value);
  const unused = [...current.childNodes];
  const children = [...fresh.childNodes].map((child) => {
    const index = unused.findIndex((node) => keyOf(node) === keyOf(child));
    if (index < 0) return child;
    patch(unused[index], child);
    return unused.splice(index, 1)[0];
  });
  for (const node of unused) node.remove();
  // An element that moves loses its focus and its scroll position, so text makes way for it.
  children.forEach((child, index) => {
    while (child.nodeType === Node.ELEMENT_NODE && current.childNodes[index]?.nodeType === Node.TEXT_NODE)
      current.childNodes[index].remove();
    if (current.childNodes[index] !== child) current.insertBefore(child, current.childNodes[index] ?? null);
  });
}

/** A browser that blocks storage throws. A choice then lasts only for one page. */
function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return undefined;
  }
}

/** The server writes UTC, because logs usually have that. */
function showTimes(root) {
  const pad = (number) => String(Math.trunc(number)).padStart(2, '0');
  zone.setAttribute('aria-pressed', isLocal);
  for (const time of root.querySelectorAll('time')) {
    const at = new Date(time.dateTime);
    const minutes = isLocal ? -at.getTimezoneOffset() : 0;
    const [day, clock, ms] = new Date(Number(at) + minutes * 60_000).toISOString().split(/[T.Z]/);
    const offset = `${minutes < 0 ? '-' : '+'}${pad(Math.abs(minutes) / 60)}:${pad(Math.abs(minutes) % 60)}`;
    time.title = isLocal ? `${day} ${clock}.${ms} ${offset}` : time.dateTime;
    if (!time.matches('.absolute')) continue;
    time.firstElementChild.textContent = day;
    time.lastElementChild.textContent = `${clock} ${isLocal ? offset : 'UTC'}`;
  }
}

function show(state) {
  toggle.textContent = state;
  toggle.dataset.state = state;
}

/** An update would move the rows or the text that the user is selecting. */
const isSelecting = () => !getSelection().isCollapsed || main.querySelector(':checked') !== null;
const isHeld = () => isPaused || document.hidden || isSelecting();

function showHold() {
  if (['Live', 'Paused'].includes(toggle.dataset.state)) show(isHeld() ? 'Paused' : 'Live');
}

async function update() {
  if (main.dataset.live !== 'true') return 'Refresh';
  if (isHeld()) return 'Paused';
  const url = location.origin + location.pathname + location.search;
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  const fresh = new DOMParser()
    .parseFromString(await response.text(), 'text/html')
    .querySelector('main[data-live]');
  if (fresh === null) return 'Disconnected';
  if (isHeld()) return 'Paused';
  const focused = document.activeElement;
  showTimes(fresh);
  patch(main, fresh);
  if (focused !== document.activeElement) focused?.focus({ preventScroll: true });
  return main.dataset.live === 'true' ? 'Live' : 'Refresh';
}

/** A confirmation describes the moment of its change. It leaves with the first update, unless it is still being read. */
function dismissConfirmation() {
  if (!confirmation || confirmation.matches(':hover') || getSelection().containsNode(confirmation, true))
    return;
  if (performance.now() - loadedAt > confirmation.textContent.length * READING_MS_PER_CHARACTER)
    confirmation.remove();
}

async function keepUpdating() {
  dismissConfirmation();
  show(await update().catch(() => 'Disconnected'));
  setTimeout(() => void keepUpdating(), INTERVAL_MS);
}

toggle.hidden = false;
toggle.addEventListener('click', () => {
  if (['Refresh', 'Disconnected'].includes(toggle.dataset.state)) return location.reload();
  isPaused = toggle.dataset.state === 'Live';
  if (!isPaused) {
    for (const box of main.querySelectorAll(':checked')) box.checked = false;
    getSelection().removeAllRanges();
  }
  showHold();
});
show(main.dataset.live === 'true' ? 'Live' : 'Refresh');
setTimeout(() => void keepUpdating(), confirmation ? 2 * INTERVAL_MS : INTERVAL_MS);

// A reload, a bookmark or a copied link must lead to the page, and not to the change before it.
if (new URLSearchParams(location.search).has('done') || main.querySelector('form[method=post] .problem'))
  history.replaceState(null, '', location.origin + location.pathname + main.dataset.query);

zone.hidden = false;
zone.addEventListener('click', () => {
  isLocal = !isLocal;
  withStorage((storage) => storage.setItem(LOCAL_TIME_KEY, isLocal));
  showTimes(main);
});
showTimes(main);

/** Offers only the changes that fit a ticked row, and keeps "Select all" in line with the rows. */
function showSelection(form) {
  const rows = [...form.elements].filter(({ dataset }) => dataset.state);
  const ticked = rows.filter(({ checked }) => checked);
  form.querySelector('[data-selects-all]').checked = ticked.length === rows.length;
  for (const button of form.querySelectorAll('button'))
    button.hidden = !ticked.some(({ dataset }) => button.dataset.states.split(' ').includes(dataset.state));
}

main.addEventListener('change', ({ target }) => {
  if (target.type !== 'checkbox') return;
  if (target.matches('[data-selects-all]'))
    for (const box of target.form.elements) box.checked = target.checked;
  showSelection(target.form);
  // A click with Shift, or a double click, also selects the text around the box.
  getSelection().removeAllRanges();
  showHold();
});

// The second click of a double click may hit the next page, where Resume has taken the place of Pause.
main.addEventListener('click', (event) => {
  if (event.detail > 1 && event.target.closest('button')) event.preventDefault();
});

// A second request would cancel the first one's response, and another process does not know its outcome.
let submittedAt = new WeakMap();
main.addEventListener('submit', (event) => {
  const { target: form, timeStamp } = event;
  if (form.method !== 'post') return;
  if (timeStamp - (submittedAt.get(form) ?? -Infinity) < TIMEOUT_MS) event.preventDefault();
  else submittedAt.set(form, timeStamp);
});
addEventListener('pageshow', () => (submittedAt = new WeakMap()));

// A tab or a filter loads the same page again, which should not jump to its top.
for (const [type, selector] of [
  ['click', 'a[data-keeps-scroll]'],
  ['submit', 'form[data-keeps-scroll]'],
])
  main.addEventListener(
    type,
    ({ target }) => target.closest(selector) && sessionStorage.setItem(SCROLL_KEY, scrollY),
  );
const keptScroll = sessionStorage.getItem(SCROLL_KEY);
sessionStorage.removeItem(SCROLL_KEY);

// On a phone, the fields of the filter would push its result below the screen.
const filter = main.querySelector('[data-key=filter][open]:not(:has(.problem))');
if (filter && matchMedia(NARROW).matches) {
  filter.open = false;
  if (filter.getBoundingClientRect().bottom > innerHeight * 0.6) filter.scrollIntoView();
} else if (keptScroll !== null && !main.querySelector('.problem')) scrollTo(0, Number(keptScroll));
