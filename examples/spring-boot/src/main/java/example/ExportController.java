package example;

import baton.BatonException;
import baton.Client;
import java.time.Duration;
import org.springframework.http.HttpStatus;
import org.springframework.http.ProblemDetail;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

@RestController
class ExportController {
    private final Client client;
    private final Tasks tasks;

    ExportController(Client client, Tasks tasks) {
        this.client = client;
        this.tasks = tasks;
    }

    @PostMapping("/export")
    void export() throws InterruptedException {
        client.lock("spring-boot.export").run(Duration.ofSeconds(10), held -> tasks.work("export", held));
    }

    @ExceptionHandler
    ProblemDetail unavailable(BatonException error) {
        return ProblemDetail.forStatusAndDetail(HttpStatus.SERVICE_UNAVAILABLE, error.getMessage());
    }
}
