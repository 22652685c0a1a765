# Adds relays while viewers or renditions find no room in the region. setup.tftpl has each node report them.
resource "aws_iam_role" "node" {
  name_prefix = "headwater-node-"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "report" {
  role = aws_iam_role.node.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "cloudwatch:PutMetricData"
      Resource  = "*"
      Condition = { StringEquals = { "cloudwatch:namespace" = "Headwater" } }
    }]
  })
}

resource "aws_iam_instance_profile" "node" {
  name_prefix = "headwater-node-"
  role        = aws_iam_role.node.name
}

resource "aws_autoscaling_policy" "demand" {
  name                      = "demand"
  autoscaling_group_name    = aws_autoscaling_group.relays.name
  policy_type               = "StepScaling"
  adjustment_type           = "PercentChangeInCapacity"
  min_adjustment_magnitude  = 1
  estimated_instance_warmup = 180
  step_adjustment {
    metric_interval_lower_bound = 0
    scaling_adjustment          = 50
  }
}

resource "aws_cloudwatch_metric_alarm" "demand" {
  for_each            = toset(["headwater_unmet_viewers", "headwater_unmet_transcoding_cores"])
  alarm_name          = "${each.key}-${aws_vpc.this.id}"
  namespace           = "Headwater"
  metric_name         = each.key
  statistic           = "Sum"
  period              = 60
  evaluation_periods  = 1
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  treat_missing_data  = "notBreaching"
  alarm_actions       = [aws_autoscaling_policy.demand.arn]
}
