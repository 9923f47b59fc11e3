#!/bin/sh -e
# Like the official image, it edits its default site in the container's own layer, unless it may not.
if [ "$1" = nginx ]; then
  echo "# prepared" >>/etc/nginx/conf.d/default.conf || echo "the default site stays as it is"
fi
exec "$@"
