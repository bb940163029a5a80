FROM docker.io/library/python:3-slim
RUN pip install psycopg2-binary
COPY shop.py /shop.py
USER nobody
ENTRYPOINT ["python3", "-u", "/shop.py"]
