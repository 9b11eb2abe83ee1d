package example;

import baton.Candidate;
import baton.Client;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/** An HTTP service that exports under a lock, and cleans up while it is the leader. */
@SpringBootApplication
public class Application {
    /** Runs the service. */
    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    /** As a bean, the candidate stops before the beans that it uses. */
    @Bean
    Candidate cleanup(Client client, Tasks tasks) {
        return client.election("spring-boot.cleanup").run(tasks.replica(), term -> {
            while (true) {
                tasks.work("cleanup", term);
            }
        });
    }
}
