from django.conf import settings
from django.core.wsgi import get_wsgi_application

settings.configure(ROOT_URLCONF="service.urls", ALLOWED_HOSTS=["127.0.0.1", "localhost"])
application = get_wsgi_application()
