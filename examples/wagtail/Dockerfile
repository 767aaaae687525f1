FROM python:3.11-slim
WORKDIR /app
COPY requirements.txt .
RUN pip install --no-cache-dir -r requirements.txt

# Your repository would contain the project that `wagtail start` generates.
RUN rm requirements.txt && wagtail start mysite . \
    && python manage.py collectstatic --no-input --settings=mysite.settings.production \
    && useradd wagtail && install -d -o wagtail media

USER wagtail
ENV DJANGO_SETTINGS_MODULE=settings PYTHONUNBUFFERED=1 PORT=8000
EXPOSE 8000
CMD ["gunicorn", "mysite.wsgi"]
COPY . .
