using DivCo.Api.V1;
using DivCo.Cluster.Server;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Server;

public sealed class DatasetBoundsTests
{
    [Theory]
    [InlineData("shoes", true)]
    [InlineData("shoes/../bags", false)]
    [InlineData("..shoes", true)]
    [InlineData("/etc", false)]
    [InlineData("../other", false)]
    [InlineData("shoes/../../other", false)]
    [InlineData("../data2/x", false)]
    [InlineData(".", false)]
    public void A_server_with_tokens_reads_only_below_its_data_set_folder(string path, bool allowed)
    {
        var spec = Spec(path);
        Assert.Equal(allowed, !DatasetBounds.Check(spec, isOwner: false).Any());
        Assert.Empty(DatasetBounds.Check(spec, isOwner: true));
    }

    [Fact]
    public void Every_path_that_the_search_may_draw_is_looked_at_and_named()
    {
        var spec = Spec("shoes");
        spec.Parameters["dataset.path"] = new ParameterSpec
        {
            Values = { Value.ForString("bags"), Value.ForString("/root") },
        };
        var violation = Assert.Single(DatasetBounds.Check(spec, isOwner: false));
        Assert.Equal("parameters.dataset.path", violation.Field);
        Assert.Contains("'/root'", violation.Description, StringComparison.Ordinal);
        Assert.Contains("--datasets", violation.Description, StringComparison.Ordinal);
    }

    private static SweepSpec Spec(string path) =>
        ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Method = "grid",
                    Trial = new TrialSpec
                    {
                        Task = "class_conditional",
                        Dataset = new DatasetSpec { Name = "image-folder", Path = path },
                    },
                }
            )
            .Complete;
}
