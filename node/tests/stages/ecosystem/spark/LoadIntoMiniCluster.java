import java.io.File;
import java.util.Scanner;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hdfs.MiniDFSCluster;
import org.apache.spark.scheduler.SparkListener;
import org.apache.spark.scheduler.SparkListenerTaskEnd;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/** Runs the book's job in each mode named on standard input, and prints what reached HDFS. */
public final class LoadIntoMiniCluster extends SparkListener {
    private static volatile String running = "";

    @Override
    public void onTaskEnd(SparkListenerTaskEnd task) {
        System.out.println("progress " + running);
    }

    public static void main(String[] args) throws Exception {
        try (MiniDFSCluster hdfs = new MiniDFSCluster.Builder(new Configuration(), new File("hdfs").getAbsoluteFile()).build();
             SparkSession spark = SparkSession.builder().master("local[2]")
                 .config("spark.driver.host", "127.0.0.1").config("spark.ui.enabled", false).getOrCreate()) {
            spark.sparkContext().addSparkListener(new LoadIntoMiniCluster());
            System.out.println("ready");
            for (Scanner modes = new Scanner(System.in); modes.hasNext();) {
                running = modes.next();
                String output = hdfs.getURI() + "/" + running;
                LoadTopic.main(new String[] {running, args[0], args[1], output});
                System.out.println("loaded " + running);
                Row row = spark.read().parquet(output).selectExpr("count(*)", "sum(crc32(value))").first();
                System.out.println("result " + running + " " + row.mkString(" "));
            }
        }
        System.exit(0);
    }
}
