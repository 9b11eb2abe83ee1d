import baton
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.views.decorators.http import require_POST

from . import tasks


@require_POST
def export(request: HttpRequest) -> HttpResponse:
    try:
        tasks.export()
    except baton.BatonError as error:
        return HttpResponse(str(error), status=503, content_type="text/plain")
    return HttpResponse()


urlpatterns = [path("export", export)]
