using System.Text;

namespace DivCo.Board.Tests;

/// <summary>Tables exported to CSV files.</summary>
public sealed class TrialCsvTests(Chromium browser) : BoardInBrowser(browser)
{
    [Fact]
    public async Task The_table_of_a_sweep_is_its_trials_csv() =>
        Assert.Equal(
            TrialsCsv.Write(Cluster.Find("fashion-tau").Status.Trials),
            await Download("sweeps/fashion-tau/trials.csv")
        );

    private async Task<string> Download(string path)
    {
        using var client = new HttpClient();
        var bytes = await client.GetByteArrayAsync($"{Address}/{path}", TestContext.Current.CancellationToken);
        return Encoding.UTF8.GetString(bytes);
    }
}
