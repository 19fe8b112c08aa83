// The search fetches each page that it has found, to show an excerpt. Browsers forbid that for files.
if (location.protocol === "file:") DOCUMENTATION_OPTIONS.SHOW_SEARCH_SUMMARY = false;
