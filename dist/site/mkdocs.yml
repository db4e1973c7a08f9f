# The documents as a static site. "make site" copies them to docs_dir first, in the repository's layout.
site_name: gofs
docs_dir: !ENV SITE_SOURCE
strict: true
use_directory_urls: false
hooks: [menu.py]
theme:
  name: material
  font: false # which would come from Google
  features: [navigation.tabs, search.highlight]
markdown_extensions:
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.superfences # for fenced blocks in lists
