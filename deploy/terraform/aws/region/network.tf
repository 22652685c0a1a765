# A region's network, and the balancer at which its viewers start.
data "aws_availability_zones" "all" {
  state = "available"
}

resource "aws_vpc" "this" {
  cidr_block           = var.network
  enable_dns_hostnames = true
}

resource "aws_internet_gateway" "this" {
  vpc_id = aws_vpc.this.id
}

resource "aws_route" "internet" {
  route_table_id         = aws_vpc.this.main_route_table_id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this.id
}

resource "aws_subnet" "zone" {
  count                   = 3
  vpc_id                  = aws_vpc.this.id
  cidr_block              = cidrsubnet(var.network, 4, count.index)
  availability_zone       = data.aws_availability_zones.all.names[count.index]
  map_public_ip_on_launch = true
}

resource "aws_security_group" "node" {
  name_prefix = "headwater-"
  description = "Headwater nodes"
  vpc_id      = aws_vpc.this.id

  dynamic "ingress" {
    for_each = {
      "HTTP"          = { protocol = "tcp", from = 8080, to = 8080, source = "0.0.0.0/0" }
      "RTMP"          = { protocol = "tcp", from = 1935, to = 1935, source = "0.0.0.0/0" }
      "SRT"           = { protocol = "udp", from = 8890, to = 8890, source = "0.0.0.0/0" }
      "WebRTC"        = { protocol = "udp", from = 8189, to = 8252, source = "0.0.0.0/0" }
      "WebRTC by TCP" = { protocol = "tcp", from = 8189, to = 8252, source = "0.0.0.0/0" }
      "Between nodes" = { protocol = "udp", from = 4443, to = 4443, source = "10.0.0.0/8" }
    }
    content {
      description = ingress.key
      protocol    = ingress.value.protocol
      from_port   = ingress.value.from
      to_port     = ingress.value.to
      cidr_blocks = [ingress.value.source]
    }
  }

  egress {
    description = "Anything"
    protocol    = "-1"
    from_port   = 0
    to_port     = 0
    cidr_blocks = ["0.0.0.0/0"]
  }
}

resource "aws_lb" "viewers" {
  load_balancer_type = "network"
  subnets            = aws_subnet.zone[*].id
  depends_on         = [aws_internet_gateway.this]
}

resource "aws_lb_target_group" "relays" {
  vpc_id               = aws_vpc.this.id
  port                 = 8080
  protocol             = "TCP"
  deregistration_delay = 30
  stickiness {
    type = "source_ip"
  }
  health_check {
    protocol            = "HTTP"
    path                = "/readyz"
    interval            = 5
    timeout             = 2
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_listener" "http" {
  load_balancer_arn = aws_lb.viewers.arn
  port              = 80
  protocol          = "TCP"
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.relays.arn
  }
}
