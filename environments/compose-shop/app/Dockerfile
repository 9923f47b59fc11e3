FROM python:3.15-slim
RUN python3 -m pip install --no-cache-dir "psycopg[binary]" redis
COPY shop.py /app/shop.py
STOPSIGNAL SIGINT
CMD ["python3", "/app/shop.py"]
