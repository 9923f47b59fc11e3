FROM praxis.test/box:1
ARG WORD
ENV WORD=$WORD
COPY web.env /app/modules/from-image
VOLUME /scratch /app/cache
HEALTHCHECK --interval=500ms CMD test -d /data
