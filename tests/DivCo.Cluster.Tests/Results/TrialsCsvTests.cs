using DivCo.Api.V1;
using DivCo.Board;
using DivCo.Cluster.Results;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Results;

public sealed class TrialsCsvTests
{
    [Fact]
    public void Numbers_have_all_digits_texts_are_quoted_and_missing_cells_are_empty()
    {
        var first = new Trial
        {
            Id = "a/0",
            State = State.Running,
            Parameters = { ["tau"] = Value.ForNumber(0.1 + 0.2), ["diversity_loss"] = Value.ForString("none") },
            Metrics = { ["loss_g"] = double.NaN },
            Reason = "a, \"b\"",
        };
        var second = new Trial
        {
            Id = "b/1",
            State = State.Paused,
            Parameters = { ["flip"] = Value.ForBool(true) },
            Metrics = { ["loss_g"] = 1 / 3.0 },
        };
        Assert.Equal(
            [
                "a,0,running,,0,0,none,,0.30000000000000004,,,,,,,\"a, \"\"b\"\"\",,,false,",
                "b,1,paused,,0,0,,true,,0.3333333333333333,,,,,,,,,false,",
            ],
            TrialsCsv.Write([first, second]).Split('\n')[1..^1]
        );
    }

    [Fact]
    public void A_searched_file_has_its_name_in_the_table_and_in_other_tools()
    {
        var file = Value.ForString($"wide/unet.safetensors@sha256:{new string('a', 64)}");
        var trial = new Trial { Id = "a/0", Parameters = { ["evaluation.features"] = file } };
        Assert.Contains(",wide/unet.safetensors,", TrialsCsv.Write([trial]), StringComparison.Ordinal);
        Assert.Equal("wide/unet.safetensors", TrialExport.ToObject(file));
    }
}
