import java.util.Map;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Arguments: batch or stream, bootstrap servers, topic, output directory. */
public final class LoadTopic {
    public static void main(String[] args) throws Exception {
        SparkSession spark = SparkSession.builder().getOrCreate();
        Map<String, String> source = Map.of(
            "kafka.bootstrap.servers", args[1], "subscribe", args[2], "startingOffsets", "earliest");
        if (args[0].equals("batch")) {
            spark.read().format("kafka").options(source).load().write().parquet(args[3]);
        } else {
            spark.readStream().format("kafka").options(source).option("maxOffsetsPerTrigger", 400_000).load()
                .writeStream().format("parquet").option("checkpointLocation", args[3] + "-checkpoint")
                .trigger(Trigger.AvailableNow()).start(args[3]).awaitTermination();
        }
    }
}
